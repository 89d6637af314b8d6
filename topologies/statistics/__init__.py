"""The statistics that `compare`, `campaign` and `lifetime` share (docs/compare/comparisons.md#several-seeds).

`estimates` has means and shares of runs, `differences` compares two architectures seed by seed, and
`spread` has the arithmetic of the intervals. This package knows nothing about networks.
"""
