"""Restates `bottlenecks` as a question that a maximum flow can answer too."""

from topologies.spec.graph import bottlenecks


def two_disjoint_paths(edges, birdhouses, sink):
    edges = list(edges)
    last = bottlenecks((edge for edge in edges if sink not in edge), birdhouses)
    return len({last[end] for edge in edges if sink in edge for end in edge if end in last}) > 1
