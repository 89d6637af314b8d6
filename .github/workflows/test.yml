# The checks and `make test`, as a contributor runs them. `.ci/run` also runs the rest of `make test-full`.
name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    # Not ubuntu-latest: on 26.04, AppArmor needs further rules for mosquitto (`birdhouse doctor` prints them).
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    env:
      PYTHON: /usr/bin/python3
    steps:
      # One commit is enough. Only `make test-full` takes earlier releases from the history.
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # make installs what it needs, and uses the runner's sudo for packages and for Mininet.
      # GitHub sets CI=true, so a test that cannot run here fails instead of being skipped.
      - run: make --keep-going check test
