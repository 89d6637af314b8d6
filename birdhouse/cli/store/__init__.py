"""The commands of `birdhouse kv`. Start with `kv`, which prints `kv_tables`.

`kv_check` is `kv check`. `kv_test` is `kv test`.
"""
