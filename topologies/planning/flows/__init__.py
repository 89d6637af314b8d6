"""The nodes that send and receive `[[traffic]]`. `topologies.metrics.flows` evaluates what they record."""
