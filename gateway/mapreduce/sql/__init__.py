"""SQL with DuckDB: `readings` and `source` create the two views, and `database` runs a query over them."""
