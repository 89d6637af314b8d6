"""The checks behind the verdict on a run. `judge` combines them."""
