"""An example job: the number of freezing readings and the lowest, per birdhouse and day.

birdhouse job run examples/jobs/frost.py --set below=-2     # on the network that is up
birdhouse job run examples/jobs/frost.py --input readings.csv
"""

from gateway.mapreduce import Count, Job, Min, Observations


def job(below: float = 0.0) -> Job:
    temperatures = Observations("temperature", units="convert", records="readings")
    freezing = temperatures.where(lambda record: record.value < below)
    return freezing.key("device").window("1d").aggregate(readings=Count(), coldest=Min())
