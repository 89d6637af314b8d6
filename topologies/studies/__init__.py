"""Studies that combine many runs: fault campaigns, lifetime projections and questions."""
