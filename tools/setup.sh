#!/usr/bin/env bash
# Makes this checkout ready to run: the system's packages (Debian, Ubuntu), then .venv from a lock file.
#
# Run it as often as you like: it looks before it acts. sudo is asked for only when a package is missing, and only
# for tools/system_packages.sh. If that fails, .venv is made all the same, because the simulation needs no package.
# Everything else is written by, and belongs to, the user who calls it or sudo. It must work with macOS's bash 3.2.
#
#   tools/setup.sh test                  also the libraries of `make test`
#   tools/setup.sh dev                   also what `make test-full` and the checks need
#   PYTHON=python3.12 tools/setup.sh     with this interpreter, even if .venv has another
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

say() { printf 'setup: %s\n' "$*" >&2; }
die() { say "$*"; exit 1; }
trap 'exit 130' INT # Otherwise bash goes on if the interrupted program handles the signal.

# The first lock is installed. It contains the others.
case "$*" in
"") audience=user locks=(requirements.lock) ;;
test) audience=test locks=(requirements-test.lock requirements.lock) ;;
dev) audience=dev locks=(requirements-dev.lock requirements-test.lock requirements.lock) ;;
*) say "usage: tools/setup.sh [test|dev]"; exit 2 ;;
esac

. tools/setup/system.sh
. tools/setup/venv.sh

choose_python
install_system_packages
# After `sudo make`, root would leave files that the checkout's owner can neither update nor delete.
if ((EUID == 0 && ${SUDO_UID:-0} != 0)) && [[ -n $(find . -maxdepth 0 -user "$SUDO_UID") ]]; then
    exec sudo -H -u "#$SUDO_UID" env "PYTHON=${PYTHON:-}" tools/setup.sh "$@"
fi
prepare_venv
if [[ $audience == dev ]]; then
    install_s3_server
    install_micropython
fi
compile_sources

if [[ $system == ready ]]; then
    say "ready"
else
    say "ready for the simulation. '.venv/bin/birdhouse doctor' says what else works here, and what is missing."
fi
