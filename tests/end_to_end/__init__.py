"""The whole product, through its command. `make test` runs these, although they start real processes."""
