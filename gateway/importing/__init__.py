"""The client of an import: reads and checks tables, sorts their readings, and sends them to a gateway.

`gateway.identity` defines when two readings are the same, and `gateway.import_writer` stores them.
"""
