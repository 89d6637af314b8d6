"""Packs older readings in the background. `gateway.storage.series` describes the result.

`moving` turns loose keys into blocks, and `merging` joins small blocks. Each change is one transaction that
watches what it has read, so any number of gateways may pack, and may crash at any time. `backlog` knows which
series need work, and `packer` decides when it is done. Neither keeps anything on disk.
"""
