# failoverd; `make help` lists what there is.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
.DEFAULT_GOAL := help
.PHONY: help build test test-long test-on-servers test-offline test-demo test-simulator build-tests check-long-requirements nightly advisories lint sim cases rustdoc servers histories pairs mutants faults chaos fuzz packages from-source upgrade demo screenshots bench bench-detect bench-runtime bench-cost clean
export PATH := $(PATH):$(HOME)/.cargo/bin

# The tests use the C library's allocator: one of them counts its calls, and jemalloc takes minutes to compile.
CARGO_FLAGS := --locked --no-default-features --features all-providers

# `--all-targets` leaves out the tests on servers, even beside `--test it`.
WITH_SERVER_TESTS := --test '*' --bench daemon
# Under `sudo make`, the daemons of the tests would record that person beside root.
unexport SUDO_UID
# rustc's allocator then causes a third of the page faults.
HUGE_PAGES := MALLOC_CONF=thp:always
TARGET := $(or $(CARGO_TARGET_DIR),target)
PHASE := tests/phase.sh

help: ## This list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-13s  %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## The optimized binary: target/release/failoverd
	@command -v cargo >/dev/null || { echo 'make: cargo is missing; install Rust with rustup' >&2; exit 1; }
	@cargo build --locked --release --bin failoverd

# The tests on real servers that `make test` runs. They need no root, and only what Debian and Ubuntu have.
ROUND_TRIPS := two_way::pairs:: two_way::mysql::mariadb every_aws_action_completes
AT_NIGHT := $(shell grep '^[a-z]' tests/it/at_night.txt)
# The tests of declared services that play only a tenth without SIM_FULL. CI plays all histories that were once wrong,
# one of each shape, and a share of the pairs of faults. The night plays more of each.
HISTORIES := tests::random:: simulation::tests::pairs::
CASES := $(HISTORIES) cases::pairs:: cases::every_command:: cases::formats:: one_way::seeds::

# The time limit ends a test that hangs.
CARGO_TEST := timeout --foreground 60m cargo test $(CARGO_FLAGS) --no-fail-fast --quiet
NEXTEST := tests/fleet/in-memory.sh cargo nextest run $(CARGO_FLAGS) --test it --no-fail-fast
# Most tests wait most of the time, for an interval, a lease or a server, so that several share a core.
THREADS := $$((3 * $$(nproc)))
# The daemon refuses files that a group may write.
UMASK := umask 022

test: ## For each change: `cargo test`, and round trips on real servers
	@tests/fleet/install.sh test
	@$(PHASE) 'cargo test' $(CARGO_TEST) -- --test-threads $(THREADS)
	@$(UMASK); $(PHASE) 'round trips' $(CARGO_TEST) --test it -- --test-threads $(THREADS) $(ROUND_TRIPS)

test-long: check-long-requirements ## The rest of what CI runs: linters, the other servers, more seeds and histories (as root)
	@tests/fleet/install.sh long
	@cargo build $(CARGO_FLAGS) $(WITH_SERVER_TESTS)
	@$(PHASE) 'tests as root' $(CARGO_TEST) --lib -- --ignored --skip write_fixtures
	@MAKE='$(MAKE)' tests/side_by_side.sh
	@tests/it/slowest.py target/nextest/default/junit.xml

check-long-requirements:
	@[[ $$EUID -eq 0 ]] || { echo 'make: these tests need root, for network namespaces and mounts' >&2; exit 1; }
	@cargo nextest --version >/dev/null 2>&1 || { echo 'make: run `cargo install --locked cargo-nextest`' >&2; exit 1; }

# In one go, so that the unit tests compile while the other core works through the chain of our crates.
build-tests:
	@$(HUGE_PAGES) $(PHASE) build cargo test $(CARGO_FLAGS) --no-run --lib --bins --test '*' --bench daemon

# The four parts that tests/side_by_side.sh runs.
test-on-servers:
	@$(UMASK); $(PHASE) 'tests on servers' $(NEXTEST) --test-threads $(THREADS) -- $(ROUND_TRIPS:%=--skip %) $(AT_NIGHT:%=--skip %)

test-offline:
	@$(PHASE) format cargo fmt --all --check
	@$(PHASE) scripts tests/lint/run.sh
	@$(PHASE) dependencies tests/deny.sh

# With the binary of the tests. `make demo` would build our crates once more, without the optional providers.
test-demo:
	@$(PHASE) demo deploy/demo.py $(TARGET)/debug/failoverd

test-simulator:
	@SIM_FULL=1 SIM_HISTORIES=1 SIM_DRAWN=20 $(PHASE) histories $(CARGO_TEST) --lib -- $(HISTORIES)
	@SIM_FULL=1 $(PHASE) leadership $(CARGO_TEST) --test engine -- leadership_seeded::
	@SIM_FULL=1 SIM_SEEDS=500 $(PHASE) seeds $(CARGO_TEST) --test sim -- seeds_
	@SIM_FULL=1 SIM_SEEDS=125 $(PHASE) 'one-way seeds' $(CARGO_TEST) --lib -- one_way::seeds::histories_

nightly: ## All that runs each night, for hours (as root). PARTS="sim faults" runs only those
	@MAKE='$(MAKE)' tests/nightly.sh $(PARTS)

advisories: ## Known vulnerabilities of the dependencies; fails without their database
	@tests/fleet/install.sh
	@FAILOVERD_REQUIRE_ADVISORIES=1 tests/deny.sh

rustdoc: ## The documentation of the Rust API, in target/doc; a wrong link fails
	@WARNINGS=deny RUSTDOC='$(CURDIR)/tests/rustdoc.sh' $(CARGO_TEST) --doc

cases: ## Each pair of faults, each command, each stored format and ten histories of each shape, and 2,500 of a hand-written scenario
	@SIM_FULL=1 SIM_SEEDS=2500 cargo test $(CARGO_FLAGS) --quiet --lib -- $(CASES)

servers: check-long-requirements ## The tests on servers that CI leaves out: tests/it/at_night.txt (as root)
	@tests/fleet/install.sh long
	@$(UMASK); $(NEXTEST) --test-threads $(THREADS) -- $(AT_NIGHT)

histories: ## Random histories of declared services on each shape: EACH=100, DRAWN=5000 shapes, from FROM=0, for SHAPE=cold/2 only
	@SIM_HISTORIES=$(or $(EACH),100) SIM_DRAWN=$(or $(DRAWN),5000) SIM_FROM=$(or $(FROM),0) SIM_SHAPE=$(SHAPE) \
	cargo test $(CARGO_FLAGS) --quiet --lib -- --nocapture random_histories_are_right_or_known

pairs: ## Every pair of faults on each shape: of SHARE=1 shares the one that FROM=0 numbers, for SHAPE=cold/2 only
	@SIM_PAIRS=$(or $(SHARE),1) SIM_FROM=$(or $(FROM),0) SIM_SHAPE=$(SHAPE) \
	cargo test $(CARGO_FLAGS) --quiet --lib -- --nocapture pairs_of_faults_are_right_or_known

# It builds the kernel alone, which spares the dependencies of the other crates.
SIM_TEST := $(HUGE_PAGES) cargo test --locked --profile sim --package failoverd-kernel

sim: ## Seeds of faults against the real engine, and the tests of that simulator: SEEDS=10000, on from FROM=0, or SEED=17
	@$(if $(SEED),SIM_SEED=$(SEED) SIM_LINES=$(or $(LINES),400),SIM_SEEDS=$(or $(SEEDS),10000) SIM_FROM=$(or $(FROM),0)) \
	SIM_FULL=1 $(SIM_TEST) --test sim -- --nocapture --include-ignored $(if $(SEED),seeds_hold)
	@$(if $(SEED),true,$(SIM_TEST) --test model --test engine -- --ignored)
	@$(if $(SEED),true,SIM_FULL=1 $(SIM_TEST) --lib -- --nocapture model_check::)

mutants: ## Breaks the changed lines of the kernel and the store: does a test notice? BASE=HEAD~3, or FILES="src/kernel/detect"
	@tests/mutants/run.sh $(FILES)

faults: THREADS := $$((4 * $$(nproc)))
faults: check-long-requirements ## The tests of the fault matrix (tests/faults/README.md) that CI leaves out (as root)
	@tests/fleet/install.sh faults
	@$(UMASK); $(NEXTEST) --test-threads $(THREADS) --profile faults --run-ignored only

lint: ## Clippy, format check and script linters
	@cargo clippy $(CARGO_FLAGS) --all-targets -- -D warnings
	@cargo clippy $(CARGO_FLAGS) --test it -- -D warnings
	@cargo fmt --all --check
	@tests/fleet/install.sh
	@tests/lint/run.sh

packages: ## The Debian package, the archive, the image and the chart, in target/dist-files; each is tried (as root)
	@tests/fleet/install.sh packages
	@deploy/release.sh
	@tests/install/released.sh "$${CARGO_TARGET_DIR:-target}/dist-files"

from-source: ## For a release: `cargo install` of the crates, and from git: does each give a binary that fails over?
	@tests/fleet/install.sh packages
	@tests/packages.sh

upgrade: check-long-requirements ## For a release: upgrades the binary of the last one under writes, alone and in a cluster (as root)
	@tests/fleet/install.sh long
	@tests/install/build_last_release.sh $(TARGET)/last-release/failoverd
	@$(UMASK); FAILOVERD_LAST_RELEASE=$(abspath $(TARGET))/last-release/failoverd $(NEXTEST) --run-ignored all last_release_is_upgraded

demo: ## A regional outage and its failover, on real servers, in a minute; SERVICES=12: with so many more services
	@exec tests/demo/run.sh --services $(or $(SERVICES),0)

screenshots: build ## The pictures of the README and docs/console.md, from a real browser
	@tests/fleet/install.sh
	@export FAILOVERD=target/release/failoverd SCREENSHOTS=target/screenshots; set -e; \
	for test in "region.mjs 12 desktop provider" "region.mjs 300 desktop link" "moves.mjs 16379 16380" \
	"cycle.mjs desktop $$(seq 16381 16387)" "cycle.mjs phone $$(seq 16381 16387)"; \
	do node tests/console/$$test; done; \
	for picture in docs/images/*.png; do cp "$$SCREENSHOTS/$${picture##*/}" "$$picture"; done

chaos: build ## Random overlapping faults on real servers, as root (tests/chaos/README.md). SEEDS="7 12"
	@tests/fleet/install.sh chaos
	@tests/chaos/run.py $(TARGET)/release/failoverd $(or $(SEEDS),$$(seq 30))

fuzz: ## Fuzzes each parser of foreign bytes in turn: make fuzz SECONDS=60
	@tests/fuzz/run.sh $(or $(SECONDS),60) $(TARGETS)

bench: ## Latency, overhead and footprint, each beside a reference of the same run
	@tests/fleet/install.sh benches
	@cargo bench --locked

bench-detect: ## How well outages are seen, beside HAProxy, blackbox_exporter and Sentinel (as root)
	@tests/fleet/install.sh benches
	@cargo bench --locked --bench daemon -- detection

bench-runtime: ## CPU and memory of probes, and 10,000 services, each with its aim (as root)
	@tests/fleet/install.sh benches
	@cargo bench --locked --bench daemon -- runtime

# It measures the binary of the `make build` that it times, so the benchmark itself is built like the tests.
bench-cost: ## The same table with the times of `make demo`, `make test` and `make build` from nothing (as root). PARTS="build size"
	@tests/fleet/install.sh benches
	@cargo test $(CARGO_FLAGS) --bench daemon -- $(or $(PARTS),test build runtime)

clean: ## Remove what was built (not the caches in ~/.cache/failoverd)
	@cargo clean
