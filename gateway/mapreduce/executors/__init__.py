"""Executors run a job locally, on a deployment, or on Dask. All produce identical bytes.

Start with `local`, the simplest. `limited` enforces limits on memory and time. `deployed` submits the job to
a gateway, and `on_dask` uses a Dask cluster. There, `dask_workspace` reads the input for planning,
`dask_reduce` shuffles and fetches the result, and `dask_findings` looks for repeated readings.
"""
