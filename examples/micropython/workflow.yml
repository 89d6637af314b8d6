# Copy this file to .github/workflows/outage.yml. Birdhouse is not on PyPI, so commit its wheel:
#   pip wheel --no-deps --wheel-dir vendor /path/to/birdhouse
name: Outage tests
on: [push, pull_request]
permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
      - name: Install Mininet, the broker, MicroPython and Birdhouse
        run: |
          sudo apt-get update
          sudo apt-get install --yes --no-install-recommends \
            python3-venv mininet iproute2 ethtool iputils-ping mosquitto micropython
          python3 -m venv .venv
          .venv/bin/pip install pytest ./vendor/birdhouse-*.whl
      # Ubuntu 24.04's AppArmor restricts unprivileged user namespaces, so these steps use sudo.
      # If an AppArmor profile blocks mosquitto, doctor prints the rules to add.
      - name: Check the runner
        run: sudo .venv/bin/birdhouse doctor
      - name: Test
        run: sudo .venv/bin/pytest
