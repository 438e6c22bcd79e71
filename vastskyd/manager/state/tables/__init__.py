"""How the tables of records are decoded, layered and indexed in memory."""
