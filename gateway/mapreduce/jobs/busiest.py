"""Which birdhouses see the most?"""

from gateway.mapreduce import Job, Observations, TopK
from gateway.mapreduce.model.query import is_event


def job(kind: str = "motion*", k: int = 10) -> Job:
    everybody = Observations(kind).where(is_event).key("kind")
    return everybody.aggregate(busiest=("device", TopK(k)))
