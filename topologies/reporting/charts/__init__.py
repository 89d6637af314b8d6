"""Draws charts, as inline SVG for reports or as image files. A value is always drawn at its true position.

Start at `canvas`, which turns a matplotlib figure into SVG for a page.

The charts:

- Delivery, age, throughput and write latency over time: `time_charts`
- Latency distributions, trade-offs, survivability, and load or energy by device: `distributions`
- The network: `network_traffic` in a report, `network_plot` for `check --plot`, and `site_map` to scale
- The store's time line: `store_lanes`
- Moving devices and their handovers: `motion` and `roaming`
- A job's time line: `job_lanes`
- A job's result: `job_layout` chooses the columns, and `job_chart` draws them with `line_labels`
- A sweep's curves and its map of the winner: `sweeps` in a page, `sweep_figure` in print, and `sweep_axes`
- The bars of a question's picture: `bars`

What they share:

- Time lines with a lane for each host or worker: `lanes`
- Colours and line styles: `palette`
- How do equal values stay visible? `overlaps`
- Text on axes, above faults and beside points: `ticks`, `outage_labels` and `point_labels`
- A figure for a notebook: `cell_figure`
- File formats and fonts: `images`
"""
