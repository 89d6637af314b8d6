"""Metrics of the storage tier.

Start at `tier`, for durability, latency and availability. `tier_cost` has the traffic, the load and the
price. `history` says who led each group.
"""
