"""The promises of the releases: their interface keeps working and their stored data opens.

Each release wrote its own files with `python -m tests.compat.record`. Those of 0.1.0 (commit 98050ea) are in
`released/`, and those of commit ba9c77e in `released/ba9c77e/`. Never record them with later code.
"""
