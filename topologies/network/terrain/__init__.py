"""The shape of the ground, and what it does to radio signals (docs/compare/motion.md#terrain).

Start at `channels`. It builds a `ground` from elevation files (`raster`) or from scattered altitudes
(`points`, after `gps_noise`). `losses` then computes what that ground adds to each pair's loss, with the
model in `longley_rice`.
"""
