"""Runs a job on Dask, with a choice of the splits' size."""

from gateway.mapreduce.executors.on_dask import SPLIT_BYTES, dask_executor


def run_on_dask(source, paths, *, scheduler="", workers=2, split_bytes=SPLIT_BYTES):
    with dask_executor(paths, scheduler, workers, split_bytes) as executor:
        return executor.run(source, executor.plan(source, paths))
