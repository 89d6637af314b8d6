"""The disk of a storage host: RocksDB behind a commit log. Its data need not fit in memory.

Start at `disk`, which commits, checkpoints and recovers. A node sees only its `store`.

- How is RocksDB configured and called? `tables`
- Where are the commits that it has not flushed? `journal`
- How is a store replaced, or checked before it opens? `folder`, `manifest`
- How do scans skip deleted keys? `gaps`
- When does a quiet or nearly full store compact? `garbage`, `reclaiming`, `unflushed`, `reserve`
- What happens in the background? `prefetch`, `writeback`
"""
