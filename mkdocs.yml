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
  - Guide:
      - Start:
          - Install: start/install.md
          - Tutorial: start/tutorial.md
          - Concepts: start/concepts.md
      - The algorithms:
          - Star: algorithms/star.md
          - Caching: algorithms/caching.md
          - Gossip: algorithms/gossip.md
          - Primary/backup: algorithms/primary-backup.md
          - Paxos: algorithms/paxos.md
          - Sharding: algorithms/sharding.md
          - MapReduce: algorithms/mapreduce.md
      - Experiments:
          - Run an experiment: compare/experiments.md
          - Networks: compare/networks.md
          - Radio: compare/radio.md
          - Choose an architecture's settings: compare/disseminations.md
          - Read a comparison: compare/comparisons.md
          - Watch a comparison: compare/playback.md
          - Study a site of cameras: compare/cameras.md
          - Choose where the processing runs: compare/offloading.md
          - Write your own protocol: compare/own-protocol.md
          - Use Python: start/python.md
      - Failures:
          - Break things: failures/failures.md
          - Ask why: failures/why.md
      - Data:
          - Read your own tables: data/tables.md
          - Run a job: data/jobs.md
          - Your own sensors: data/own-sensors.md
          - Ask in SQL: data/sql.md
      - Teaching:
          - Teach a course: start/course.md
          - "Lab: write a replicated store": start/lab.md
          - "Lab: move shards between groups": start/lab-sharding.md
          - "Lab: write MapReduce": start/lab-mapreduce.md
          - Test your store: failures/test-your-store.md
      - Trust:
          - How far to trust a result: start/trust.md
  - Run a service:
      - Collect:
          - Serve real sensors: data/serve.md
          - Send from a birdhouse: data/send.md
          - Connect your devices: data/connect-devices.md
          - Import readings: data/import.md
          - Routes and alerts: data/routes.md
      - Operate:
          - Limit and pack stored data: data/retention.md
          - Delete and export: data/deletion.md
          - Control access: data/access.md
          - Serve on several machines: data/cluster.md
          - Use the store: data/storage.md
          - Back up and repair the store: data/store-repair.md
  - Reference:
      - More experiments:
          - Plan a deployment: compare/plan-a-deployment.md
          - Use measured links: compare/measured-links.md
          - Measure your own programs: compare/programs.md
          - Measure traffic flows: compare/traffic.md
          - Signal, terrain and motion: compare/motion.md
          - Sleep and energy: compare/energy.md
          - Run a campaign: failures/campaigns.md
          - Add viewers: failures/viewers.md
          - Load the store: failures/clients.md
          - The lecture questions: reference/questions.md
      - Mininet and real software:
          - Emulation: failures/emulation.md
          - Bring a network up: failures/bring-up.md
          - Run your own program: failures/own-program.md
          - Test on a live network: failures/testing.md
          - Attach a real device: failures/real-devices.md
          - A virtual machine: start/virtual-machine.md
          - Platforms: reference/platforms.md
      - Lists:
          - Spec keys: reference/spec.md
          - Commands: reference/commands.md
          - Diagnostics: reference/diagnostics.md
          - Results: reference/results.md
          - Figures: reference/figures.md
          - Trace events: reference/events.md
          - Python API: reference/python.md
          - HTTP API: reference/http-api.md
          - Store commands: reference/store-commands.md
      - Rules and exceptions:
          - Experiment rules: reference/experiment-rules.md
          - Network rules: reference/network-rules.md
          - Radio rules: reference/radio-rules.md
          - Energy rules: reference/energy-rules.md
          - Architecture rules: reference/architecture-rules.md
          - Fault rules: reference/fault-rules.md
          - Live network rules: reference/live-rules.md
          - Analysis rules: reference/analysis-rules.md
          - Job rules: reference/job-rules.md
          - Aggregate time series: data/time-series.md
          - Table reference: reference/table-reference.md
      - Design and evidence:
          - Architecture: architecture.md
          - Gateway: design/gateway.md
          - The job engine: design/job-engine.md
          - Storage internals: design/storage-internals.md
          - The search for races: design/race-search.md
          - Validation: design/validation.md
          - Performance: design/performance.md
      - The project:
          - Stability and formats: formats.md
          - Dependencies: reference/dependencies.md
          - Changelog: repository/CHANGELOG.md
          - Security: repository/SECURITY.md
          - Contributing: repository/CONTRIBUTING.md
