# `make docs` builds the manual as a site. The pages stay plain Markdown that also reads well on GitHub.
site_name: Birdhouse
site_dir: build/site
use_directory_urls: false
theme:
  name: mkdocs
  highlightjs: false  # would be loaded from another site
plugins:
  - search
hooks:
  - tools/docs_hook.py

validation:  # `--strict` turns each warning into an error
  omitted_files: warn
  not_found: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

# The hook puts the files from outside docs/ into repository/.
not_in_nav: /repository/

nav:
  - Contents: index.md
  - Start:
      - Install: install.md
      - A virtual machine: virtual-machine.md
      - Tutorial: tutorial.md
      - Use Python: python.md
      - Teach a course: course.md
  - Learn the algorithms:
      - Star: algorithms/star.md
      - Caching: algorithms/caching.md
      - Gossip: algorithms/gossip.md
      - Primary/backup: algorithms/primary-backup.md
      - Paxos: algorithms/paxos.md
      - Sharding: algorithms/sharding.md
      - MapReduce: algorithms/mapreduce.md
  - Compare topologies:
      - Run an experiment: experiments.md
      - Read a comparison: comparisons.md
      - Plan a deployment: guides/plan-a-deployment.md
      - Networks: networks.md
      - Use measured links: measured-links.md
      - Measure traffic flows: traffic.md
      - Star, caching and gossip: disseminations.md
      - Write your own protocol: guides/own-protocol.md
      - Radio: radio.md
      - Signal, terrain and motion: motion.md
      - Sleep and energy: energy.md
  - Emulate failures:
      - Break things: failures.md
      - Ask why: why.md
      - Run a campaign: campaigns.md
      - Add viewers: viewers.md
      - Load the store: clients.md
      - Emulation: emulation.md
      - Bring a network up: bring-up.md
      - Run your own program: guides/own-program.md
      - Test on a live network: testing.md
      - Test your store: guides/test-your-store.md
  - Aggregate sensor data:
      - Read your own tables: tables.md
      - Run a job: jobs.md
      - Aggregate time series: time-series.md
      - Ask in SQL: sql.md
      - Serve real sensors: serve.md
      - Connect your devices: guides/connect-devices.md
      - Import readings: import.md
      - Limit and pack stored data: retention.md
      - Delete and export: deletion.md
      - Routes and alerts: routes.md
      - Control access: access.md
      - Serve on several machines: cluster.md
      - Use the store: storage.md
  - Design and evidence:
      - Architecture: architecture.md
      - Gateway: gateway.md
      - The job engine: job-engine.md
      - Storage internals: storage-internals.md
      - Validation: validation.md
      - Performance: performance.md
  - Reference:
      - Spec keys: reference/spec.md
      - Commands: reference/commands.md
      - Diagnostics: reference/diagnostics.md
      - Results: results.md
      - Figures: reference/figures.md
      - Trace events: reference/events.md
      - Python API: reference/python.md
      - HTTP API: http-api.md
      - Table reference: table-reference.md
      - Stability and formats: formats.md
      - Dependencies: dependencies.md
      - Changelog: repository/CHANGELOG.md
      - Security: repository/SECURITY.md
      - Contributing: repository/CONTRIBUTING.md
