"""The job that hands stored readings to an SQL query (`gateway.sql`).

`export` is the job, and `plain_readings` its fast path. Stored job logs and the clients of other releases
name `export` by this path, so it cannot move.
"""
