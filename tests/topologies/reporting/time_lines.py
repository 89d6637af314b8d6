"""Reads the lanes of a time line."""


def spans(chart, lane_name, style):
    return [
        span for lane in chart.lanes if lane.name == lane_name for span in lane.spans if span.style == style
    ]


def drawn_s(chart, lane_name, style):
    return sum(span.end_s - span.start_s for span in spans(chart, lane_name, style))


def labels(chart, lane_name):
    """In order of time."""
    (lane,) = (lane for lane in chart.lanes if lane.name == lane_name)
    return [span.label for span in sorted(lane.spans, key=lambda span: span.start_s) if span.label]
