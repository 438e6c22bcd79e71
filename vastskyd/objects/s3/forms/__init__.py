"""Uploads from HTML forms: POST Object."""
