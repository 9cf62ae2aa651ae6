# failoverd; `make help` lists what there is.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
MAKEFLAGS += --no-print-directory
.DEFAULT_GOAL := help
.PHONY: help build test test-long test-simulator test-daemon prepare-tests lint sim mutants faults chaos fuzz packages from-source demo screenshots bench bench-detect bench-runtime bench-cost clean
export PATH := $(PATH):$(HOME)/.cargo/bin
# Property tests try the same cases each time; another number tries others.
export PROPTEST_RNG_SEED ?= 1
# The tests poll, and each attempt that fails would capture a backtrace.
export RUST_LIB_BACKTRACE ?= 0

# One feature set for all that is built, so that dependencies are built once.
CARGO_FLAGS := --workspace --locked --no-default-features --features all-providers,crash-points
# Our own packages are compiled by clippy, which lints what it builds, and documented with what is built. `cargo clippy`
# and `cargo doc` would have every dependency checked once more, which takes longer than all the rest of both.
LINTED := RUSTC_WORKSPACE_WRAPPER=$(CURDIR)/tests/rustc.sh CLIPPY_ARGS=-Dwarnings RUSTDOC=$(CURDIR)/tests/rustdoc.sh
# rustc's allocator then causes a third of the page faults.
HUGE_PAGES := MALLOC_CONF=thp:always

# $(call phase,name,command): runs the command and says how long it took.
define phase
@printf '== %s\n' '$(1)'; begun=$$SECONDS; $(2); printf '== %s: %ds\n' '$(1)' $$((SECONDS - begun))
endef

help: ## This list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-13s  %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## The optimized binary: target/release/failoverd
	@cargo build --locked --release --bin failoverd

test: prepare-tests ## For each change: linters, unit and kernel tests, 1,000 seeds, and a round trip on each system
	$(call phase,format,cargo fmt --all --check)
	$(call phase,scripts,tests/lint/run.sh)
	@$(MAKE) test-daemon TIER=quick
	$(call phase,seeds,SIM_SEEDS=1000 $(LINTED) cargo test $(CARGO_FLAGS) --test sim --quiet seeds_hold)

test-long: prepare-tests ## The rest of what CI runs: the other tests on real servers, the whole simulator, the runbooks
	$(side_by_side)
	$(call phase,dependencies,tests/deny.sh)
	$(call phase,documentation,$(LINTED) cargo test $(CARGO_FLAGS) --doc --quiet)

prepare-tests:
	$(call phase,install,tests/fleet/install.sh)
	$(call phase,kubernetes,tests/fleet/kubernetes.sh >/dev/null)
	@cargo fetch --locked --quiet --target "$$(rustc --print host-tuple)"

# The simulator runs in virtual time, so it gets the CPU time that the others leave.
define side_by_side
@log=$$(mktemp); set -m; nice -n 19 $(MAKE) test-simulator >"$$log" 2>&1 & simulator=$$!; set +m; \
trap 'kill -- -$$simulator 2>/dev/null || true; rm -f "$$log"' EXIT; failed=0; \
$(MAKE) test-daemon TIER=long || failed=$$?; wait $$simulator || failed=$$?; cat "$$log"; exit $$failed
endef

test-simulator: ## The whole simulator, on a kernel that it can break on purpose
	$(call phase,simulator,SIM_SEEDS=10000 $(SIMULATOR) --quiet)

TIER := all
test-daemon: ## The other tests of both tiers
	$(call phase,lint and build,$(HUGE_PAGES) $(LINTED) cargo test $(CARGO_FLAGS) --all-targets --no-run)
	$(call phase,tests,$(RUN_TESTS))
	@tests/it/slowest.py target/nextest/default/junit.xml

# The tests of each tier, as filters of nextest. A new test on real servers belongs to the long one unless it is named here.
ROUND_TRIPS := test(/^two_way::(pairs|mysql|patroni::patroni|cloudnativepg|sentinel::redis)/) + test(/^manual::/) \
	+ test(every_aws_action_completes) + test(kube_contract::) + test(tutorial_fails_over)
LONG_IN_VIRTUAL_TIME := binary(runbooks) + binary(model) + test(leadership_seeded::) + test(every_example_has_tests)
FILTER_all := all()
FILTER_quick := not (binary(it) + $(LONG_IN_VIRTUAL_TIME)) + (binary(it) & ($(ROUND_TRIPS)))
FILTER_long := not ($(FILTER_quick))

# nextest kills a test that hangs. Without it, one limit holds for all of them together, and the quick tier has only the
# unit tests. Most tests wait most of the time, for an interval, a lease or a server, so that two share a core.
RUN_TESTS = export $(LINTED); if cargo nextest --version >/dev/null 2>&1; \
	then cargo nextest run $(TESTS) -E '$(FILTER_$(TIER))' --no-fail-fast --test-threads $$((2 * $$(nproc))); \
	else timeout --foreground 40m cargo test $(if $(filter quick,$(TIER)),$(CARGO_FLAGS) --lib,$(TESTS)) --no-fail-fast; fi
TESTS := $(CARGO_FLAGS) --lib --bins --tests

# A folder of its own, because cargo locks the one that it builds in.
SIMULATOR = CARGO_TARGET_DIR=$(or $(CARGO_TARGET_DIR),$(CURDIR)/target)/kernel $(HUGE_PAGES) $(LINTED) \
	cargo test --locked --profile sim --package failoverd-kernel --features sabotage --test sim

sim: ## Seeds of faults against the real engine in virtual time: SEEDS=10000, on from FROM=0, or one with its trace: SEED=17
	@$(if $(SEED),SIM_SEED=$(SEED) SIM_LINES=$(or $(LINES),400),SIM_SEEDS=$(or $(SEEDS),10000) SIM_FROM=$(or $(FROM),0)) \
	$(SIMULATOR) -- --nocapture $(if $(SEED),seeds_hold)

mutants: ## Breaks what decides and what keeps the journal, one expression at a time: does a test notice? FILES="src/kernel/detect"
	@tests/mutants/run.sh $(FILES)

faults: ## The fault matrix on real processes (tests/faults/README.md), with all that CI leaves out
	@tests/fleet/install.sh tests faults
	@tests/fleet/kubernetes.sh >/dev/null
	@export $(LINTED); cargo test $(TESTS) --no-run; if cargo nextest --version >/dev/null 2>&1; then failed=0; \
	cargo nextest run $(TESTS) --run-ignored all --no-fail-fast -E "$$(tests/faults/results.py)" || failed=$$?; \
	tests/faults/results.py target/nextest/default/junit.xml; exit $$failed; \
	else echo "make faults: cargo-nextest is missing, so only the tests of tests/faults run" >&2; \
	cargo test $(CARGO_FLAGS) --test it faults:: -- --include-ignored --test-threads=1; fi

lint: ## Format check, script linters and clippy
	@cargo fmt --all --check
	@tests/fleet/install.sh
	@tests/lint/run.sh
	@cargo clippy --features failoverd-kernel/sabotage $(CARGO_FLAGS) --all-targets -- -D warnings

packages: ## The Debian package, the archive, the image and the chart, in target/dist-files; each is tried (as root)
	@tests/fleet/install.sh tests packages
	@deploy/release.sh
	@tests/install/released.sh "$${CARGO_TARGET_DIR:-target}/dist-files"

from-source: ## For a release: `cargo install` of the crates, and from git: does each give a binary that fails over?
	@tests/fleet/install.sh tests packages
	@tests/packages.sh

demo: ## A regional outage and its failover, on real servers, in a minute; SERVICES=12: with so many more services
	@SERVICES=$(SERVICES) exec tests/demo/run.sh

screenshots: build ## The pictures of the README and docs/console.md, from a real browser
	@tests/fleet/install.sh
	@export FAILOVERD=target/release/failoverd SCREENSHOTS=target/screenshots; set -e; \
	for test in "region.mjs 12 desktop provider" "region.mjs 300 desktop link" "moves.mjs 16379 16380" \
	"cycle.mjs desktop $$(seq 16381 16387)" "cycle.mjs phone $$(seq 16381 16387)"; \
	do node tests/console/$$test; done; \
	for picture in docs/images/*.png; do cp "$$SCREENSHOTS/$${picture##*/}" "$$picture"; done

chaos: build ## Random overlapping faults on real servers, as root (tests/chaos/README.md). SEEDS="7 12"
	@tests/fleet/install.sh tests chaos
	@tests/chaos/run.py $(or $(CARGO_TARGET_DIR),target)/release/failoverd $(or $(SEEDS),$$(seq 30))

fuzz: ## Fuzzes each parser of foreign bytes in turn: make fuzz SECONDS=60
	@tests/fuzz/run.sh $(or $(SECONDS),60) $(TARGETS)

bench: ## Latency, overhead and footprint, each beside a reference of the same run
	@tests/fleet/install.sh benches
	@tests/fleet/kubernetes.sh >/dev/null
	@cargo bench --locked

bench-detect: ## How well outages are seen, beside HAProxy, blackbox_exporter and Sentinel (as root)
	@tests/fleet/install.sh benches
	@cargo bench --locked --bench daemon -- detection

bench-runtime: ## CPU and memory of probes, and 10,000 services, each with its aim (as root)
	@tests/fleet/install.sh benches
	@cargo bench --locked --bench daemon -- runtime

# It measures the binary of the `make build` that it times, so the benchmark itself is built like the tests, as in CI.
bench-cost: ## The same table with the times of `make demo`, `make test` and `make build` from nothing (as root). PARTS="build size"
	@tests/fleet/install.sh benches
	@CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false $(LINTED) cargo test $(CARGO_FLAGS) --bench daemon -- $(or $(PARTS),test build runtime)

clean: ## Remove what was built (not the caches in ~/.cache/failoverd)
	@cargo clean
