"""What the store keeps about imports.

Start with `catalogue`, the list of imports. `readings` defines an imported reading. `tables` has what is
needed to turn records into rows again, which `gateway.mapreduce.inputs.stored.imported_rows` does.
"""
