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
  - Tutorial: tutorial.md
  - Guides:
      - Install: install.md
      - Run an experiment: experiments.md
      - Read a comparison: comparisons.md
      - Is the winner robust?: robustness.md
      - Plan a deployment: guides/plan-a-deployment.md
      - Ask why: why.md
      - Find a fix: fixes.md
      - Replay a run: replay.md
      - Break things: failures.md
      - Run a campaign: campaigns.md
      - Estimate years of use: lifetime.md
      - Use your own network: network-files.md
      - Use measured links: measured-links.md
      - Calibrate a link: calibration.md
      - Measure traffic flows: traffic.md
      - Use your own readings: tables.md
      - Run a job: jobs.md
      - Count events: events.md
      - Read folders and S3: inputs.md
      - Use Python: python.md
      - Write your own protocol: guides/own-protocol.md
      - Run your own program: guides/own-program.md
      - Simulate any protocol: guides/own-nodes.md
      - Bring a network up: bring-up.md
      - Serve real sensors: serve.md
      - Receive MQTT: serve-mqtt.md
      - Import readings: import.md
      - Control access: access.md
      - Serve on three machines: guides/three-machines.md
      - Connect your devices: guides/connect-devices.md
      - Route observations: routes.md
      - Use the store: storage.md
      - Load the store: clients.md
      - Kill a replica: guides/kill-a-replica.md
      - Back up and repair a store: guides/back-up-and-repair.md
      - Teach a course: course.md
  - Explanation:
      - Disseminations: disseminations.md
      - Star: star.md
      - Caching: caching.md
      - Gossip: gossip.md
      - Radio: radio.md
      - Sleep: sleep.md
      - Energy: energy.md
      - Signal and motion: motion.md
      - Processors and disks: processors-and-disks.md
      - Gateway: gateway.md
      - Storage internals: storage-internals.md
      - Series: series.md
      - The job engine: job-engine.md
      - Emulation: emulation.md
      - Time dilation: dilation.md
      - Results: results.md
      - Validation: validation.md
      - Statistics: statistics.md
      - Performance: performance.md
      - Architecture: architecture.md
  - Reference:
      - Spec keys: reference/spec.md
      - Commands: reference/commands.md
      - Diagnostics: reference/diagnostics.md
      - Figures: reference/figures.md
      - Trace events: reference/events.md
      - Python API: reference/python.md
      - Networks: networks.md
      - Sensor data: sensors.md
      - HTTP API: http-api.md
      - Clusters: cluster.md
      - Redis commands: redis.md
      - DNS: dns.md
      - Platforms: platforms.md
      - Stored formats: formats.md
      - Dependencies: dependencies.md
      - Stability: stability.md
      - Changelog: repository/CHANGELOG.md
      - Security: repository/SECURITY.md
      - Contributing: repository/CONTRIBUTING.md
