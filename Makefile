# The commands of this repository. `make help` lists them.
.DEFAULT_GOAL := help
SHELL := /usr/bin/env bash
.SHELLFLAGS := -euo pipefail -c

ARGS ?=
CASE ?=
T ?=
REAL ?=
PD ?=
export TAG ?=
SHARD ?= 1/1
# The last release.
BASE ?= fe295af9
# One test per core for each group in .config/nextest.toml.
JOBS ?= $(shell echo $$((3 * $$(nproc))))

# In CI, a test fails if a program that it needs is missing. Elsewhere it is skipped.
ifeq ($(CI),true)
# There is no earlier build that incremental compilation could use.
export CARGO_INCREMENTAL ?= 0
# Nobody debugs these programs, and panics name their line anyway.
export CARGO_PROFILE_TEST_DEBUG ?= false
# With several units, optimised crates need a second pass, and the others repeat more inline functions.
export CARGO_PROFILE_TEST_CODEGEN_UNITS ?= 1
endif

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
# Everything that the tests of the crate `tests` run.
BUILD_PROGRAMS = $(BUILD) $(addprefix --bin ,pd-server pd-ctl store playground)
WITH = tools/scripts/with
NEXTEST = $(WITH_CLIPPY) $(WITH) cargo-nextest cargo nextest
RUN_TESTS = $(NEXTEST) run $(CRATES) --cargo-quiet --test-threads $(JOBS)
RUN_IGNORED = $(RUN_TESTS) --run-ignored only --status-level pass
ARCHIVE = $(TARGET)/tests.tar.zst
RELEASED = $(abspath $(TARGET)/releases/$(BASE))
VERSION = $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' Cargo.toml)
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

.PHONY: test-archive
test-archive: formatted ## Do the gate's build, lints and doctests, and pack the tests into target/tests.tar.zst
	@tools/scripts/setup
	@$(MAKE) --no-print-directory lint
	$(CARGO) test $(CRATES) --doc --quiet
	@$(NEXTEST) archive $(CRATES) --cargo-quiet --archive-file $(ARCHIVE)

# The programs must be where they were built, because the tests know their paths. Some tests call cargo offline.
.PHONY: test-shard
test-shard: ## Run a part of the packed tests, in a checkout with the same path: SHARD=1/4
	@tools/scripts/prepare-tests
	@cargo fetch --locked --quiet
	@$(NEXTEST) run --archive-file $(ARCHIVE) --extract-to . --extract-overwrite --test-threads $(JOBS) --partition count:$(SHARD) $(ARGS)

IS_CRATE = $(filter path+%,$(shell cargo pkgid -p '$(T)' 2>/dev/null))
ONE_OPTIONS = $(if $(filter $(NO_CAPTURE),$(ARGS)),--no-capture,--test-threads $(JOBS) --status-level pass)
# Only the crate `tests` runs the programs of other crates.
CLUSTER_TESTS = $(patsubst tests/tests/%,--test=%,$(wildcard tests/tests/*))
RUNS_PROGRAMS = $(if $(filter --package=% --test=%,$(SELECTED)),$(filter $(CLUSTER_TESTS),$(SELECTED)),all)
SELECTED_CRATE = $(if $(filter tests,$(T)),$(CRATES),--package=$(T))
SELECTED = $(if $(IS_CRATE),$(SELECTED_CRATE),$(shell tools/scripts/find-tests '$(T)' $(CRATES)))

.PHONY: one
one: ## Run the tests of a crate, or those whose name contains a text: T=name, ARGS="--ignored --nocapture"
	@$(if $(T),,$(error name a test: make one T=name))
	@$(if $(RUNS_PROGRAMS),$(BUILD_PROGRAMS))
	@$(NEXTEST) run $(SELECTED) $(ONE_OPTIONS) -E '$(if $(IS_CRATE),package(=$(T)),test(~$(T)))' -- $(TEST_ARGS)

.PHONY: test-long
test-long: ## Run the tests that take minutes, and those that the gate shortens, at full length
	@tools/scripts/prepare-tests
	@$(BUILD_PROGRAMS)
	@export EXAMPLES=20; $(RUN_TESTS) --test interfaces --test stores --profile long --run-ignored all $(ARGS)

.PHONY: test-packages
test-packages: ## Build the portable package and run a cluster from it, and install the programs with cargo
	@$(BUILD_PROGRAMS)
	@$(RUN_IGNORED) --test deploy $(ARGS)

.PHONY: last-release
last-release: $(RELEASED) ## Build the programs of the last release, or of BASE=COMMIT, in target/releases
$(RELEASED):
	tools/scripts/build-release '$(BASE)' $@

.PHONY: test-upgrade
test-upgrade: $(if $(OLD_PROGRAMS),,last-release) ## Upgrade a group from the last release under load, and roll it back
	@$(BUILD_PROGRAMS)
	@export OLD_PROGRAMS='$(abspath $(or $(OLD_PROGRAMS),$(RELEASED)))'; $(RUN_IGNORED) --test group -E 'test(/^upgrade::/)' $(ARGS)

.PHONY: real-programs
real-programs: ## Download TiKV, TiDB, tikv/pd and their tools with tiup: REAL=v8.5.7 or REAL=latest
	@tools/scripts/real-programs $(REAL)

# These need programs that are not part of a release of TiDB, so only a directory can have them.
REAL_SKIPPED = soak:: $(if $(realpath $(REAL)),,clients:: kubernetes:: tiup::)
BUILD_REAL = $(BUILD) --bin pd-server --bin pd-ctl --bin store --test real
RUN_REAL = REAL='$(or $(realpath $(REAL)),$(REAL))' PD='$(PD)' $(NEXTEST) run $(CRATES) --cargo-quiet --test real --no-capture -- --ignored

.PHONY: test-real
test-real: ## Test with the real TiKV and TiDB: REAL=v8.5.7, REAL=latest or REAL=DIR, PD=tikv-pd, T=name
	@$(BUILD_REAL)
	@BIN_DIR='$(abspath $(BIN_DIR))' $(addprefix OLD_PROGRAMS=,$(or $(abspath $(OLD_PROGRAMS)),$(wildcard $(RELEASED)))) $(RUN_REAL) $(addprefix --skip ,$(REAL_SKIPPED)) $(T) $(TEST_ARGS)

.PHONY: soak
soak: ## Run optimised members with the real TiKV and TiDB under faults for two hours: REAL=DIR, MINUTES=30, BIN_DIR=DIR
	@$(BUILD) --test real
	$(if $(BIN_DIR),,cargo build --profile dist)
	@BIN_DIR='$(abspath $(or $(BIN_DIR),$(TARGET)/dist))' $(RUN_REAL) soak::

.PHONY: generate
generate: ## Rewrite all generated files
	@$(BUILD_ALL)
	@export UPDATE=1; $(RUN_TESTS) -E 'test(/(^|::)generated_/)'

.PHONY: lint
lint: formatted ## Check formatting, clippy and the web page, without running Rust tests
	@cargo clippy --version >/dev/null
	tools/scripts/lint-ui
	@# Unlike `-D warnings`, this needs no build of its own.
	@CARGO_BUILD_WARNINGS=deny $(BUILD_ALL) --keep-going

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
audit: ## Check the advisories, licenses and sources of all dependencies
	$(WITH) cargo-deny cargo deny --workspace check

.PHONY: semver
semver: ## Check that the public crates are compatible with the last release, or BASE=COMMIT
	$(WITH) cargo-semver-checks cargo semver-checks -p pd-client -p raft-core --default-features --release-type minor --baseline-rev '$(BASE)'

.PHONY: package
package: ## Build a Debian package, a tarball and a tiup component in target/package: ARCH=arm64, BIN_DIR=DIR
	@tools/scripts/setup --check
	@ARCH="$(ARCH)" BIN_DIR="$(BIN_DIR)" PACKAGE_DIR="$(PACKAGE_DIR)" $(if $(BIN_DIR),,$(WITH) cargo-zigbuild) tools/scripts/package

ENGINE ?= docker
IMAGE_TAG = $(VERSION)$(if $(filter --target=minimal minimal,$(ARGS)),-minimal)

.PHONY: image
image: ## Build a container image from the programs of `make package`, and save it there: ENGINE=podman, ARGS=--build-arg=BASE=IMAGE
	$(ENGINE) build -f deploy/container/Containerfile -t pd-rs:$(IMAGE_TAG) $(ARGS) .
	$(ENGINE) run --rm --network none pd-rs:$(IMAGE_TAG) --version | grep -F $(VERSION)
	$(ENGINE) save pd-rs:$(IMAGE_TAG) | gzip -n >target/package/pd-rs_$(IMAGE_TAG)_$(or $(ARCH),$(shell dpkg --print-architecture)).image.tar.gz

.PHONY: check-tag
check-tag: ## Check that a tag matches the version and the changelog: TAG=v1.2.0
	@[ "$$TAG" = v$(VERSION) ] || { echo "error: the tag is \"$$TAG\", but Cargo.toml has the version $(VERSION)" >&2; exit 1; }
	@grep -qxF '## $(VERSION)' CHANGELOG.md || { echo "error: CHANGELOG.md has no section $(VERSION)" >&2; exit 1; }

.PHONY: fuzz
fuzz: ## Fuzz each parser for a minute (needs a C++ compiler): PARSER=http_query, ARGS=-max_total_time=600
	@$(WITH) cargo-fuzz tools/scripts/fuzz $(ARGS)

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
