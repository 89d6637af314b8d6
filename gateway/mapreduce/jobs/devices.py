"""About how many birdhouses have sent each kind?"""

from gateway.mapreduce import Count, Distinct, Job, Observations
from gateway.mapreduce.model.query import has_reading


def job(kind: str = "*") -> Job:
    readings = Observations(kind).where(has_reading)
    return readings.key("kind").aggregate(observations=Count(), devices=("device", Distinct()))
