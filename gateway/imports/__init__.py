"""`birdhouse import`: brings the readings of files into the store, and can remove them again.

Start with `client`, which reads and checks the files and sends their readings. On the gateway, `server`
stores them. `gateway.storage.import_records` defines what the store keeps about each import.
"""
