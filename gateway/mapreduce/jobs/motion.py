"""How often, and for how long, did something move at each birdhouse, hour by hour?"""

from gateway.mapreduce import Count, Job, Max, Observations, Sum
from gateway.mapreduce.model.query import event


def job(kind: str = "motion*", window: str = "1h", timezone: str = "", fill: str | None = None) -> Job:
    events = Observations(kind).key("device").window(window, timezone=timezone, fill=fill)
    return events.aggregate(events=(event, Count()), seconds=Sum(), longest=Max())
