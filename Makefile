# Birdhouse. `make demo` shows it, `make test` tests it; `make help` lists the rest.
#
# Steps that measure or test real networks use sudo, unless you are root already, and leave
# no file of root's in the checkout.

SHELL := /bin/bash
BIN := .venv/bin
# Left empty, set-up keeps the interpreter of .venv, or chooses one.
PYTHON ?=
export PYTHON
SEEDS ?= 1000
STAGES := short-mininet short user root compute alone long long-alone
CHECKS := check-format check-lint check-types check-imports check-sets
MUTMUT := build/mutmut-3.10.0
# Finished rows are reused until a tracked file changes.
PARITY_RUNS ?= build/parity/$(shell (git rev-parse HEAD; git diff HEAD) | cksum | cut -d ' ' -f 1)

# -H: caches of the libraries go to root's home; no bytecode: root writes none into the checkout.
AS_ROOT := $(shell [ "$$(id -u)" = 0 ] || echo sudo -H env PYTHONDONTWRITEBYTECODE=1 CI=$$CI)

# The other locks are parts of requirements-dev.lock, with setuptools to install the checkout.
LOCK := build/lock/bin/uv pip compile --quiet --no-config --universal --python-version 3.11 --upgrade \
	--generate-hashes --no-annotate --no-header
INSTALL_LOWEST := build/lowest/bin/uv pip install --quiet --no-config --python build/lowest/bin/python

.DEFAULT_GOAL := help
.PHONY: help setup dev demo quick test test-full test-failed netem rootless vm lowest check $(CHECKS) docs format soak parity mutants bench lock clean
.NOTPARALLEL:

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-11s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## install what running Birdhouse needs; quick when there is nothing to do
	@tools/setup.sh

dev: ## install that, and what all tests and the checks need
	@tools/setup.sh dev

demo: setup ## compare star, caching and gossip on Mininet, or else in the simulation, and write the report
	@$(BIN)/python -B -m tools.demo

test: ## run every test that is not marked as slow, or as needing more than this set-up provides
	@tools/setup.sh test
	@$(BIN)/python -B -m tools.run_tests short-mininet short

quick: dev ## run those tests without Mininet and sudo
	@$(BIN)/python -B -m tools.run_tests short

test-full: dev ## run all tests, with real clients, a browser, extra seeds, the whole manual and long Mininet cases
	@$(BIN)/python -B -m tools.run_tests $(STAGES)

test-failed: ## repeat only the tests that failed in the last run of each stage
	@$(BIN)/python -B -m tools.run_tests --failed $(STAGES)

netem: dev ## test the netem enforcer under a kernel that has netem, in QEMU (docs/failures/emulation.md)
	tools/in_qemu.py --install -- env CI=true $(BIN)/python -m pytest -m netem -p no:cacheprovider -rA \
		tests/underlay/emulation/netem/test_netem_kernel.py tests/underlay/test_syn_timeout.py \
		tests/underlay/emulation/run/test_control_groups.py

rootless: dev ## test Mininet as an ordinary user, in QEMU (docs/failures/emulation.md#without-root)
	tools/in_qemu.py --install --memory-mb 2048 -- env CI=true $(BIN)/python -m pytest -m netem \
		--noconftest -p no:cacheprovider --timeout 900 -rA tests/topologies/running/test_rootless.py

vm: ## boot and provision the Vagrantfile's machine with libvirt, and test it (CONTRIBUTING.md)
	python3 -m tools.vm.boot

lowest: dev ## run the tests that need no root with the lowest version of each dependency that pyproject.toml allows
	$(BIN)/python -m venv --clear build/lowest
	build/lowest/bin/pip install --quiet uv
	$(INSTALL_LOWEST) --resolution lowest-direct --editable '.[cluster,s3,terrain]'
	build/lowest/bin/pip freeze --exclude-editable > build/lowest/versions.txt
	$(INSTALL_LOWEST) --constraint build/lowest/versions.txt --editable '.[dev]'
	build/lowest/bin/python -m pytest -m "not slow and not root and not emulation and not netem" \
		-n auto --dist worksteal -W ignore::DeprecationWarning

check: $(CHECKS) docs ## format, lint, types, the import rule, no iteration over unordered sets, and the site

# One target for each, so that `make --keep-going check` reports all that fail.
check-format: dev
	$(BIN)/ruff format --check .
check-lint: dev
	$(BIN)/ruff check .
check-types: dev
	$(BIN)/mypy
check-imports: dev
	$(BIN)/lint-imports
check-sets: dev
	$(BIN)/python tools/check_set_iteration.py

docs: dev ## build the manual as a searchable site in build/site; a broken link is an error
	$(BIN)/mkdocs build --strict --site-dir build/site

format: dev ## format the code and apply the safe lint fixes
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

soak: dev ## try every seeded test with SEEDS seeds (make soak SEEDS=10000), then the long tests and make parity
	$(BIN)/python -m pytest -m "(sweep or hypothesis) and not emulation and not netem" -n auto --seeds $(SEEDS) --timeout 0
	$(MAKE) test-full STAGES="long long-alone"
	$(MAKE) parity

parity: setup ## compare the simulation with Mininet on an idle machine (make parity ROWS='3MB/* sleep/*')
	@mkdir -p $(PARITY_RUNS)
	set -f; $(AS_ROOT) $(BIN)/python -m tests.parity.table $(PARITY_RUNS) $(ROWS)

mutants: dev $(MUTMUT) ## plant bugs and print those that no test finds (make mutants AREA=paxos SAMPLE=200)
	PYTHONPATH=$(abspath $(MUTMUT)) $(BIN)/python -m tools.mutation $(AREA) $(if $(SAMPLE),--sample $(SAMPLE)) $(OPTIONS)

# Only mutmut's operators are used, so its other dependencies are left out.
$(MUTMUT):
	$(BIN)/python -m pip install --quiet --no-deps --target $@ mutmut==3.10.0 libcst==1.10.0

bench: dev ## measure Birdhouse against its peers; the numbers are those of docs/design/performance.md
	$(AS_ROOT) $(BIN)/python -m bench

lock: ## make the lock files anew, with the newest versions pyproject.toml allows
	$(or $(PYTHON),python3) -m venv --clear build/lock
	build/lock/bin/pip install --quiet uv
	$(LOCK) --extra dev --output-file requirements-dev.lock pyproject.toml
	echo setuptools | $(LOCK) --constraint requirements-dev.lock --output-file requirements.lock pyproject.toml -
	echo setuptools | $(LOCK) --constraint requirements-dev.lock --extra test --output-file requirements-test.lock pyproject.toml -
	build/lock/bin/python tools/lock_markers.py requirements*.lock
	rm -r build/lock

clean: ## remove what the targets above cached, but neither .venv nor the runs
	rm -rf build dist *.egg-info .hypothesis .import_linter_cache .mypy_cache .pytest_cache .ruff_cache
	find . -name __pycache__ -not -path './.venv/*' -prune -exec rm -rf {} +
