"""Tests that need the hosts of the shared cluster without some default of the product."""
