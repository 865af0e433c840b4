# The commands of this repository. `make help` lists them.
.DEFAULT_GOAL := help
SHELL := /usr/bin/env bash
.SHELLFLAGS := -euo pipefail -c

ARGS ?=
CASE ?=
T ?=
REAL ?=
PD ?=
# The last release.
BASE ?= 4ced2d86
# One test per core for each group in .config/nextest.toml.
JOBS ?= $(shell echo $$((3 * $$(nproc))))

# The checks of the whole workspace share one build, so switching between them compiles nothing again. Clippy is its
# compiler for the crates of this repository, because `cargo clippy` would process them and all dependencies a second
# time. `--examples` makes cargo choose the same features with and without the tests.
CRATES = --workspace --features playground/real
WITH_CLIPPY = RUSTC_WORKSPACE_WRAPPER=$(shell cargo clippy --version >/dev/null 2>&1 && echo clippy-driver)
CARGO = $(WITH_CLIPPY) cargo
BUILD = $(CARGO) build --profile test $(CRATES) --examples
BUILD_ALL = $(BUILD) --lib --bins --tests
TARGET := $(or $(CARGO_TARGET_DIR),target)
PROGRAMS := $(TARGET)/debug
BUILD_MESSAGES = $(BUILD_ALL) --quiet --message-format=json
NEXTEST = $(WITH_CLIPPY) tools/scripts/nextest run $(CRATES) --cargo-quiet
RUN_TESTS = $(NEXTEST) --test-threads $(JOBS)
# nextest rejects these among the arguments of a test program.
NO_CAPTURE = --nocapture --no-capture
TEST_ARGS = $(filter-out $(NO_CAPTURE),$(ARGS))

.PHONY: help
help: ## Show this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 22

.PHONY: setup
setup: ## Report missing programs, and install those that the tests need (as root on Debian)
	@tools/scripts/setup

.PHONY: playground
playground: ## Run a local cluster under load: ARGS="--seconds 90 --chaos", ARGS="--real DIR", ARGS=--help
	@tools/scripts/setup --check
	@cargo build -p pd-server -p store -p pd-ctl -p playground $(if $(filter --real%,$(ARGS)),--features playground/real)
	@$(PROGRAMS)/playground $(ARGS)

.PHONY: check
check: lint ## Run the everyday checks: formatting, clippy and the quick tests
	@$(RUN_TESTS) --profile quick $(ARGS)

.PHONY: test
test: build-and-prepare lint ## Run the whole gate: formatting, clippy and all tests
	@$(RUN_TESTS) $(ARGS)
	$(CARGO) test $(CRATES) --doc --quiet

# The build only waits for `tools/scripts/setup` if it lacks something itself.
.PHONY: build-and-prepare
build-and-prepare: formatted
	@tools/scripts/setup --check 2>/dev/null || tools/scripts/setup
	@nice tools/scripts/prepare-tests & built=0; $(BUILD_ALL) || built=$$?; wait $$!; exit $$built

.PHONY: test-real
test-real: ## Test with the real TiKV and TiDB: REAL=DIR or REAL=v8.5.3 (from tiup), PD=tikv-pd, T=name
	@$(BUILD) --bin pd-server --bin pd-ctl --bin store --test real
	@REAL='$(or $(realpath $(REAL)),$(REAL))' PD='$(PD)' $(NEXTEST) --test real --no-capture -- --ignored --skip soak:: $(T) $(TEST_ARGS)

.PHONY: soak
soak: ## Run the real TiKV and TiDB under load and faults for two hours: REAL=DIR, MINUTES=30
	@$(BUILD) --bin pd-server --bin pd-ctl --test real
	@REAL='$(or $(realpath $(REAL)),$(REAL))' $(NEXTEST) --test real --no-capture -- --ignored soak::

IS_CRATE = $(filter path+%,$(shell cargo pkgid -p '$(T)' 2>/dev/null))
ONE_OPTIONS = $(if $(filter $(NO_CAPTURE),$(ARGS)),--no-capture,--test-threads $(JOBS) --status-level pass)

.PHONY: one
one: ## Run the tests of a crate, or those whose name contains a text: T=name, ARGS="--ignored --nocapture"
	@$(if $(T),,$(error name a test: make one T=name))
	@$(BUILD) --bins --tests
	@$(NEXTEST) $(ONE_OPTIONS) -E '$(if $(IS_CRATE),package(=$(T)),test(~$(T)))' -- $(TEST_ARGS)

# Only the crate `tests` runs the programs of other crates.
ifneq ($(and $(filter-out tests,$(T)),$(IS_CRATE)),)
one: CRATES = -p $(T)
endif

.PHONY: generate
generate: ## Rewrite all generated files
	@$(BUILD_ALL)
	@export UPDATE=1; $(RUN_TESTS) -E 'test(/(^|::)generated_/)'

.PHONY: lint
lint: formatted ## Check formatting, clippy and the web page, without running Rust tests
	@cargo clippy --version >/dev/null
	tools/scripts/lint-ui
	@$(BUILD_ALL)
	@# Cargo repeats the warnings of crates that it need not compile again. `-D warnings` would need a build of its own.
	@messages=$$($(BUILD_MESSAGES)); if grep -q '"level":"warning"' <<<"$$messages"; then echo "error: fix the warnings above" >&2; exit 1; fi

.PHONY: formatted
formatted:
	cargo fmt --all --check

.PHONY: fmt
fmt: ## Format everything
	cargo fmt --all

.PHONY: rustdoc
rustdoc: ## Build the documentation of all crates in target/doc, and fail on warnings
	RUSTDOCFLAGS='-D warnings' cargo doc --workspace --lib --no-deps --keep-going

.PHONY: audit
audit: ## Check the advisories, licenses and sources of all dependencies (needs cargo-deny)
	cargo deny --workspace check

.PHONY: semver
semver: ## Check that the public crates are compatible with the last release, or BASE=COMMIT (needs cargo-semver-checks)
	cargo semver-checks -p pd-client -p raft-core --default-features --release-type minor --baseline-rev '$(BASE)'

.PHONY: package
package: ## Build a Debian package, a tarball and a tiup component in target/package: ARCH=arm64, BIN_DIR=DIR
	@tools/scripts/setup --check
	@ARCH="$(ARCH)" BIN_DIR="$(BIN_DIR)" PACKAGE_DIR="$(PACKAGE_DIR)" tools/scripts/package

.PHONY: power-cuts
power-cuts: ## Simulate power cuts of members and stores: ARGS="--seed 7 --cuts 2000", ARGS=--help
	@$(BUILD) --bin pd-server --bin store --bin power-cuts
	@$(PROGRAMS)/power-cuts $(ARGS)

.PHONY: sim
sim: ## Run members through simulated faults: SEEDS=10000, SEED=7 for one timeline, STORES=1, ARGS=--help
	@cargo build --profile sim -p sim
	@$(TARGET)/sim/sim $(if $(SEED),--seed $(SEED),$(if $(SEEDS),--seeds $(SEEDS))) $(if $(STORES),--stores) $(ARGS)

.PHONY: sim-bugs
sim-bugs: ## Show that the simulation finds each deliberate bug in tests/sim/bugs: ARGS=lease-too-long
	@tools/scripts/sim-bugs $(ARGS)

.PHONY: simulate
simulate: ## Run planner scenarios in simulated time: CASE=drain, ARGS=--help
	@$(BUILD) --bin simulate
	@$(PROGRAMS)/simulate $(CASE) $(ARGS)

.PHONY: bench
bench: ## Measure the hot paths, print a table and write target/bench.json
	cargo build --profile dist -p pd-server -p pd-ctl -p tools --bin pd-server --bin pd-ctl --bin bench
	@$(TARGET)/dist/bench $(ARGS)
