"""The promises of the releases: their interface keeps working and their stored data opens.

Each release wrote its own files with `python -m tests.compat.record`. Those of 0.1.0 (commit 98050ea) are in
`released/`, and those of each later release in `released/COMMIT/`. Never record them with later code.
"""
