"""The answers that the dashboard shows.

- What is the state of the whole deployment? `state`.
- What does a chart show? `chart_builder`, from the numbers that `charts` reads.
- What does the gallery get? `pictures` and `thumbnails`.
"""
