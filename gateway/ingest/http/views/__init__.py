"""The answers that the dashboard shows.

- What is the state of the whole deployment? `state`.
- What does a chart show? `chart_builder`, from the values that `charts` reads. `chart_values` decodes a
  payload, and `chart_scale` chooses the unit or the levels of states.
- What does the gallery get? `pictures` and `thumbnails`.
"""
