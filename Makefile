# The index of what can be done here. `make help` prints the everyday targets, and `make help-all` the rest.
#
# `make run`, `make test` and `make lint` need only Go (go.mod says which). `make deps` installs what `make conformance` needs.

# The everyday targets also work with a plain /bin/sh.
ifneq ($(wildcard /bin/bash),)
SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
else
.SHELLFLAGS := -eu -c
endif
.DEFAULT_GOAL := help

GO ?= go
DOCKER ?= docker
# Modules beside the root one. They are tested with it, and never imported by it.
MODULES := conformance benchmarks

BIN := bin
PEREGRINE := $(BIN)/peregrine
REFERENCE := $(BIN)/nats-server
REFERENCE_PACKAGE := github.com/nats-io/nats-server/v2

# The revision goes into --version where git can tell it.
VCS := $(shell git log -1 --format=%h >/dev/null 2>&1 && echo auto || echo false)
BUILD := CGO_ENABLED=0 $(GO) build -buildvcs=$(VCS) -trimpath
# Stack traces and profiles use Go's own line table, which stripping keeps.
STRIPPED := $(BUILD) -ldflags='-s -w'

ADDR ?= 127.0.0.1
PORT ?= 4222
ARGS ?=
FUZZTIME ?= 10s
SCENARIO ?= quick
PAIRS ?= 5
comma := ,
ROUNDS ?= 10
BASE ?=
KILLS ?= 100
ARCHES ?= amd64 arm64 armhf
FORMATS ?= deb rpm tar oci
# The certificates of public authorities for the container image: those of this machine.
CERTIFICATES ?= $(firstword $(wildcard /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem))
IMAGE ?= peregrine
# A choice of ARCHES or FORMATS asks for Linux alone.
OTHERS ?= $(if $(filter-out file,$(origin ARCHES) $(origin FORMATS)),,windows-amd64 darwin-amd64 darwin-arm64 freebsd-amd64)
PACKAGED = $(ARCHES:%=linux-%) $(OTHERS)

# With these settings, all steps share one compilation of each package with `make build`, and so do all checkouts.
CHECKING := test simulations extras conformance without-server whole engine engines loops report testrun programs analysers crossvet staticcheck kubernetes
$(CHECKING): export CGO_ENABLED := 0
$(CHECKING) windows arm: export GOFLAGS += -trimpath
# No debugger reads these programs, and the compiler needs a tenth of its time for the debug information.
# The server's packages keep it, because other flags would compile them a second time.
WITHOUT_DWARF := peregrine/conformance github.com/nats-io/nats-server github.com/nats-io/natscli github.com/nats-io/jsm.go honnef.co golang.org/x/tools
$(CHECKING): export GOFLAGS += -ldflags=-w $(WITHOUT_DWARF:%=-gcflags=%/...=-dwarf=false)

# The analysers and the compiler make much garbage. Tests must not inherit these settings.
FEW_COLLECTIONS := GOGC=400 GOMEMLIMIT=2GiB
# With -short, tests take a sample of their seeds, sizes and cases. `make whole` runs them without it.
SHORT ?= -short
TEST := $(FEW_COLLECTIONS) $(GO) test $(SHORT) -vet=off -timeout 20m -exec "env -u GOGC -u GOMEMLIMIT"
# tools/testrun/suites.go says which tests each target runs.
TESTRUN = $(BIN)/testrun -go "$(GO)" -logs $(BIN)/test-logs -only '$(ONLY)' -run '$(value RUN)'
SUBMAKE := $(MAKE) --no-print-directory
SIM := internal/testworld/sim
# The packages that have files for builds with the tag invariants.
TAGGED = $(sort $(dir $(shell grep -rlE --include='*.go' '^//go:build.* invariants' .)))

# tools/ is a module of its own: what it needs stays out of the product's go.mod.
ANALYSERS = $(abspath $(BIN))/analysers
STATICCHECK = "$(ANALYSERS)/staticcheck"

PLATFORMS ?= windows/amd64 darwin/arm64 freebsd/amd64 linux/arm64 linux/arm

##@ Everyday

.PHONY: run
run: build ## build, then serve on 127.0.0.1:4222 (ARGS="-js -m 8222" adds options; streams are in bin/run)
	exec env STATE_DIRECTORY="$${STATE_DIRECTORY:-$(BIN)/run}" $(PEREGRINE) -a $(ADDR) -p $(PORT) $(ARGS)

.PHONY: build
build: ## build bin/peregrine
	$(BUILD) -o $(PEREGRINE) ./cmd/peregrine

.PHONY: test
test: testrun ## all packages, a sample of the simulation, and stock clients against the binary; needs only Go (ONLY=folder RUN=pattern)
	@$(TESTRUN) $(SHORT) test

.PHONY: lint
lint: ## formatting, vet for all platforms, and staticcheck
	@$(FEW_COLLECTIONS) $(SUBMAKE) -k format crossvet staticcheck

.PHONY: cluster
cluster: build ## three servers with replicated JetStream on 127.0.0.1:4222 to 4224, with their data in bin/cluster
	exec tools/cluster $(PEREGRINE) $(BIN)/cluster

.PHONY: clean
clean: ## remove what was built
	rm -rf $(BIN)

.PHONY: help
help: ## show this list
	@$(call LIST,group == "Everyday")

.PHONY: help-all
help-all: ## show the other targets: CI, simulations, long tests, benchmarks and packages
	@$(call LIST,group != "Everyday")

# LIST prints the documented targets of the groups that meet an awk condition.
LIST = awk -F ':.*\#\# ' '/^\#\#@ / { group = substr($$0, 5); if ($(1)) printf "\n%s\n", group } \
	/^[a-z0-9-]+:.*\#\# / && $(1) { printf "  %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Continuous integration

.PHONY: ci
ci: ## deps, then test, lint, simulations, extras and conformance, then report
	@.ci/run

.PHONY: deps
deps: ## install the tools that conformance needs (as root on Debian; otherwise it prints the command)
	@tools/deps install

.PHONY: conformance
conformance: programs testrun ## compare with nats-server, and test other clients, the manual and upgrades (ONLY=conformance/mqtt RUN=pattern)
	@$(TESTRUN) $(SHORT) conformance

.PHONY: without-server
without-server: ## check that the conformance tests fail with false as the server
	GO=$(GO) conformance/without-server

.PHONY: simulations
simulations: testrun ## the simulation's tests that test leaves out
	@$(TESTRUN) $(SHORT) simulations

.PHONY: extras
extras: testrun ## the slowest package tests, and those of tools/ and of the code that the tag invariants adds
	@$(TESTRUN) $(SHORT) extras

.PHONY: report
report: testrun ## list the skips, retries and failures in bin/test-logs, and fail on an unexpected one
	@$(TESTRUN) -report -strict all

##@ Static checks

# format, crossvet and staticcheck are the parts of lint.
.PHONY: format
format:
	@echo "gofmt -l ."
	@files="$$(gofmt -l .)"; \
	if [ -n "$$files" ]; then echo "not gofmt-ed:"; echo "$$files"; exit 1; fi

# The checks of go vet in all modules, and in the root module also for the other PLATFORMS.
# Without Go's caches, this takes a fraction of the time of go vet. Its live data would fill the limit of FEW_COLLECTIONS.
.PHONY: crossvet
crossvet: analysers
	@crossvet="$(ANALYSERS)/crossvet" here=$$($(GO) env GOOS)/$$($(GO) env GOARCH); export GOGC=300 GOMEMLIMIT=3GiB; \
	"$$crossvet" -platforms "$$here $(PLATFORMS)" ./...; \
	"$$crossvet" -platforms $$here -tags invariants $(TAGGED); \
	for module in $(MODULES) tools; do ( cd $$module && "$$crossvet" -platforms $$here -tags platforms,overload,kubernetes ./... ); done

.PHONY: staticcheck
staticcheck: analysers
	@status=0; for module in . $(MODULES) tools; do echo "staticcheck ./...  (in $$module)"; ( cd $$module && $(STATICCHECK) $$([ $$module != conformance ] || echo -tags=platforms,overload) ./... ) || status=1; done; exit $$status

# One file of tools/package imports nfpm. Analysing that library takes longer than the rest of tools/.
.PHONY: lint-nfpm
lint-nfpm: analysers ## vet and staticcheck of tools/package with nfpm
	cd tools && $(GO) vet -tags nfpm ./package && $(STATICCHECK) -tags nfpm ./package

##@ Simulation

.PHONY: sim
sim: simulate-$(or $(KIND),servers) ## simulate servers with faults (SERVERS=3,3,5 MINUTES=10 SEED=1; KIND=backup, history, raft or traps; internal/testworld/sim/README.md has all settings)

# SEARCH runs a test of the simulation with one seed after the other.
SEARCH = $(GO) test -tags invariants -count=1 -v -timeout $$(( $(or $(MINUTES),10) + 10 ))m -run '$(1)$$' ./$(SIM) \
	-seed $(or $(SEED),1) -runs $(or $(SEQUENCES),1000000000) -for $(or $(MINUTES),10)m $(if $(TRACE),-tracefile "$(abspath $(TRACE))")

.PHONY: simulate-servers simulate-backup simulate-history simulate-raft simulate-traps
simulate-servers:
	$(call SEARCH,TestSeeds) -servers $(or $(SERVERS),1) $(if $(QUEUES),-queues) $(if $(MQTT),-mqtt) $(if $(EDGES),-edges) \
		$(if $(DIRECT),-direct) $(if $(DELAYS),-delays) $(if $(SCARCE),-scarce)

simulate-backup:
	$(call SEARCH,TestContinuousBackup)

simulate-history:
	$(call SEARCH,TestHistoryGivesTheSameAnswers)

simulate-raft:
	SEEDS=$(or $(SEEDS),2000) $(GO) test -tags invariants -count=1 -timeout 60m -run 'TestSimulation$$' ./raft

# The test compiles the server itself, so the tag is in the environment.
simulate-traps: export GOFLAGS += -tags=invariants
simulate-traps:
	$(GO) test -count=1 -v -timeout 70m -run 'TestTraps$$' ./$(SIM) -traps

.PHONY: model
model: ## check the model of numbered publishes, and its seeded bugs (needs spin and cc)
	tools/check-model

##@ Releases

.PHONY: release-check
release-check: ## the release gate, with fixed inputs and logs in bin/release-check (PARTS="race kill" runs some; needs root)
	@tools/release-check $(BIN)/release-check $(PARTS)

.PHONY: explore
explore: ## search for bugs with new seeds for MINUTES (60), with logs in bin/explore (PARTS="fuzz sim-mqtt" runs some)
	@tools/explore $(BIN)/explore $(or $(MINUTES),60) $(PARTS)

##@ Long tests

.PHONY: whole
whole: programs testrun ## all tests of CI, with all their seeds, sizes and cases
	@$(TESTRUN) -logs $(BIN)/test-logs/whole all

.PHONY: matrix
matrix: ## the publish matrix, in the simulation and on server processes (RUN=kill chooses events, and leaves out the timing floors); needs strace
	$(GO) test -vet=off -tags invariants -timeout 60m -v -run 'TestMatrix/$(RUN)' ./$(SIM) -runs 4
	FLOORS=1 $(GO) -C conformance test -vet=off -count=1 -timeout 60m -v -run 'TestMatrix/$(RUN)' ./matrix
	$(if $(RUN),,FLOORS=1 $(GO) -C conformance test -vet=off -count=1 -timeout 30m -v -run TestFloor ./matrix)

.PHONY: network
network: ## network faults in namespaces (RUN=leaf chooses events, CONNECTIONS=3 shortens them, JOBS=4 runs four at a time)
	NETWORK=1 PATH="$$PATH:/usr/sbin" $(GO) -C conformance test -vet=off -count=1 -timeout 12h -parallel $(or $(JOBS),$$(( ($$(nproc) + 1) / 2 ))) \
		-v -run 'TestNetwork/$(RUN)' ./matrix

.PHONY: race
race: ## the concurrent packages with the race detector (PACKAGES=./... runs all)
	CGO_ENABLED=1 $(GO) test $(SHORT) -vet=off -race -timeout 60m \
		$(or $(PACKAGES),./loop/... ./internal/delivery ./server ./cluster/... ./internal/base/park ./jetstream)

.PHONY: fuzz
fuzz: ## every fuzz test for FUZZTIME (10s)
	@GO=$(GO) tools/fuzz $(FUZZTIME)

.PHONY: sweep
sweep: ## damage every byte of the storage engine's files, cut them at every length, and fail every disk call (an hour; test takes a sample)
	$(GO) test -count=1 -timeout 120m -run 'TestFaultAtEveryCall|TestCorruptionEverywhere|TestInspectDamage|TestCopiesDamaged|TestTailFlipped|TestEveryByteFlipped|TestEveryTruncation|TestDamage$$' \
		./jetstream/store ./jetstream/engine ./jetstream/commitlog ./jetstream/inspect -whole

.PHONY: moving
moving: ## move random state from the last release of each line of nats-server and back, and compare what clients get (MOVES=200 seeds from SEED; SERIES=2.10 chooses among the older ones)
	cd conformance && SEED=$(or $(SEED),random) $(GO) test -count=1 -v -timeout 2h ./moving -run 'TestEqual|TestGoingBack' -seeds $(or $(MOVES),200)
	for line in $(or $(SERIES),$(notdir $(wildcard conformance/moving/testdata/releases/*))); do \
		server="$(abspath $(BIN))/nats-server-$$line"; \
		GOWORK=off $(GO) -C conformance/moving/testdata/releases/$$line build -o "$$server" github.com/nats-io/nats-server/v2 && \
		SEED=$(or $(SEED),random) $(GO) -C conformance test -count=1 -v -timeout 2h ./moving -run 'TestEqual|TestGoingBack|NoBacklog|StalePull|LooksUp|LateReplica|Recreation' \
			-seeds $(or $(MOVES),200) -source "$$server" || exit; \
	done

.PHONY: contract
contract: ## check the guarantees of core NATS in each topology, with each engine and 1, 2 and 16 loops, and on nats-server (SEED=n, RUN=Contract/routes)
	cd conformance && SEED=$(or $(SEED),random) $(GO) test -count=1 -timeout 1h -run '$(value RUN)' ./contract

.PHONY: kill
kill: ## kill the server KILLS times (100) under load, break its disk, and compare what is left; then the same with a cluster, and Jepsen's faults (SEED=n repeats a run)
	cd conformance && KILLS=$(KILLS) $(GO) test -count=1 -v ./durability -run 'TestKill|TestFaultsInTurn' -timeout 2h
	cd conformance && KILLS=$(KILLS) SOAK=1 $(GO) test -count=1 -v ./replicated -run 'TestKill|TestJepsen|CausesNoElection' -timeout 2h

.PHONY: soak
soak: ## the long variants of the load tests, and ten times the usual streams and consumers, up to two hours
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./load -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./readers -run WithTheReference -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./logins -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./durability -run 'TestManyAssets|TestTooMuch|TestCycles' -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./replicated -run 'TestRulesWithOwnClusters/^no_direct_get|TestRulesOfTheAPI/^(creates_that_wait|a_slow_info)|TestRollingWipe' -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./replicated -parallel 1 -run 'OfManyStreams|WithManyConsumers|LongRoundTrip|TestSupercluster' -timeout 1h
	SOAK=1 $(GO) test -tags invariants -count=1 ./internal/testworld/sim -run TestCrashWhileASingleServerJoins -runs 3 -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./mqtt -run 'TestKill|TestReader|TestReconnect|TestCluster' -timeout 1h
	SOAK=1 $(GO) test -count=1 ./internal/protocols/mqtt/broker -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./jetstream -run 'TestThree' -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./jetstream/clients -run '/three' -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./replicated -run 'TestStreamsAndConsumers|TestGetAfterPut|TestUsersWork' -timeout 1h
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./moving -run 'TestCutoverOfManyStreams|TestMigrateRate' -timeout 1h
	cd benchmarks && SOAK=1 $(GO) test -count=1 -v -run 'TestEveryScenario|TestScalingLoads' -timeout 1h .

.PHONY: overload
overload: ## three servers in cgroups with little CPU, memory and disk, against floors (needs root on Linux; ROWS="disk soak" runs some, SOAK_MINUTES=60)
	@[ "$$($(GO) env GOOS)" = linux ] || { echo "make overload needs Linux cgroups"; exit 1; }
	cd conformance && CGO_ENABLED=0 $(GO) test -count=1 -v -timeout $$(( $(or $(SOAK_MINUTES),60) + 150 ))m -tags overload ./overload \
		-rows "$(ROWS)" -kernel "$(KERNEL)" -soak $(or $(SOAK_MINUTES),60)m

# harness.PreviousRelease names the same revision.
LAST_RELEASE ?= 032b0dbf
.PHONY: upgrade
upgrade: ## upgrade a cluster under load from the last release, and downgrade it again (needs git)
	git rev-list --quiet --no-walk $(LAST_RELEASE)
	cd conformance && SOAK=1 PREVIOUS_REVISION=$(LAST_RELEASE) $(GO) test -count=1 -v ./replicated -run TestUpdateFrom -timeout 30m

.PHONY: engine
engine: programs testrun ## tests of the loops, the server and conformance on another engine (ENGINE=io_uring or gnet; SHORT= runs all cases)
	ENGINE=$(or $(ENGINE),io_uring) $(TEST) -count=1 -run '$(value RUN)' ./loop/enginetest ./server
	ENGINE=$(or $(ENGINE),io_uring) $(TESTRUN) -logs $(BIN)/test-logs/$(or $(ENGINE),io_uring) $(SHORT) smoke comparisons replicated

.PHONY: loops
loops: programs testrun ## conformance with many event loops (LOOPS=16; SHORT= runs all cases)
	LOOPS=$(or $(LOOPS),16) $(TESTRUN) -logs $(BIN)/test-logs/loops $(SHORT) smoke comparisons replicated

.PHONY: engines
engines: testrun ## the engines' tests, and stock clients on io_uring, on gnet and with 16 loops
	$(TEST) -count=1 ./loop/enginetest
	for setting in ENGINE=io_uring ENGINE=gnet LOOPS=16; do env $$setting $(TESTRUN) -logs $(BIN)/test-logs/$${setting#*=} $(SHORT) smoke; done

.PHONY: compare-api
compare-api: build reference ## ask both servers about streams at random, for MINUTES (10), from SEED (1) on, at most SEQUENCES times
	cd conformance && SEED=$(or $(SEED),1) MINUTES=$(or $(MINUTES),10) SEQUENCES=$(or $(SEQUENCES),1000000000) \
		PEREGRINE_BIN=$(CURDIR)/$(PEREGRINE) REFERENCE_BIN=$(CURDIR)/$(REFERENCE) \
		$(GO) test -count=1 -v -timeout $$(( $(or $(MINUTES),10) + 10 ))m -run 'TestRandom' ./jetstream

##@ Tests with other software

.PHONY: windows
windows: ## test peregrine.exe under Wine (needs Debian's wine64 and gcc-mingw-w64-x86-64-win32)
	GO=$(GO) tools/emulate windows

.PHONY: arm
arm: ## test the binaries for arm64 and for ARMv7 under QEMU (needs Debian's qemu-user-static)
	GO=$(GO) tools/emulate arm64 arm

.PHONY: prometheus
prometheus: ## let Prometheus scrape servers, and promtool check metrics and alert rules (needs Debian's prometheus)
	cd conformance && $(GO) test -count=1 -v -tags prometheus ./monitoring -run 'TestProm'

.PHONY: s3
s3: ## back up to MinIO and SeaweedFS on loopback (needs minio and weed in PATH, from their packages)
	cd conformance && $(GO) test -count=1 -v -timeout 20m -tags s3servers ./backups -run 'TestReal'

.PHONY: containers
containers: ## run the image alone and as a cluster, and the unit under systemd (needs root, and Debian's podman, runc, systemd and libnss-systemd)
	cd conformance && PREVIOUS_REVISION=$(LAST_RELEASE) $(GO) test -count=1 -v -timeout 30m -tags containers ./containers -skip TestSandbox

.PHONY: sandboxes
sandboxes: ## run the server under gVisor and on overlayfs (needs root, and Debian's runsc)
	cd conformance && $(GO) test -count=1 -v -tags containers ./containers -run TestSandbox

.PHONY: kubernetes
kubernetes: build reference ## run docs/kubernetes.md with a real control plane and Helm 3 and 4 (CHART=folder of the NATS chart, RUN=pattern; needs root and micromamba)
	GO=$(GO) PEREGRINE_BIN="$(abspath $(PEREGRINE))" REFERENCE_BIN="$(abspath $(REFERENCE))" tools/kubernetes $(BIN) "$(CHART)" '$(value RUN)'

.PHONY: screenshots
screenshots: browser ## pictures of every page of the dashboard, in bin/screenshots
	@mkdir -p $(BIN)/screenshots
	cd conformance && SCREENSHOTS="$(abspath $(BIN))/screenshots" $(GO) test -count=1 ./monitoring -run 'TestScreenshots|TestDashboard'

##@ Benchmarks

.PHONY: bench
bench: build reference ## compare with nats-server, with reports in bin/bench (SCENARIO=name,name or full; PAIRS=5; ENGINES="io_uring epoll" compares two engines)
	@mkdir -p $(BIN)/bench
	$(PEREGRINE) bench $(if $(ENGINES),$(TWO_ENGINES),--reference $(REFERENCE)) --scenario $(SCENARIO) --pairs $(PAIRS) \
		--json $(BIN)/bench/report.json --markdown $(BIN)/bench/report.md --html $(BIN)/bench/report.html

TWO_ENGINES = --server-name $(firstword $(ENGINES)) --server-args "--engine $(firstword $(ENGINES))" \
	--reference $(PEREGRINE) --reference-name $(lastword $(ENGINES)) --reference-args "--engine $(lastword $(ENGINES))"

.PHONY: bench-readme
bench-readme: build reference ## reproduce the README's table in about ten minutes, with reports in bin/readme (its slow disk needs root)
	@cd benchmarks && $(BUILD) -o "$(abspath $(BIN))/bench-wide" ./cmd/wide && $(BUILD) -o "$(abspath $(BIN))/bench-slowdisk" ./cmd/slowdisk
	@$(GO) -C tools build -buildvcs=false -o "$(abspath $(BIN))/figures" ./figures
	@tools/bench-readme $(BIN)

.PHONY: bench-compare
bench-compare: ## compare with another revision, whole and by micro-benchmarks (BASE=revision, needs git), or with a report (BASE=FILE.json)
	@if [ -z "$(BASE)" ]; then echo "say with what: make bench-compare BASE=main, or BASE=benchmarks/results/run-2-cores.json"; exit 1; fi
	cd benchmarks && $(GO) run ./cmd/compare $(if $(filter %.json,$(BASE)),-base "$(abspath $(BASE))",-base "$(BASE)" -micro $(ROUNDS)) \
		--scenario $(SCENARIO) --pairs $(PAIRS) $(ARGS)

.PHONY: bench-stock
bench-stock: build reference ## run the stock `nats bench` against both servers, for an hour (ARGS="-rows request,get -duration 1s"; ARGS=-h lists all)
	@cd conformance/testdata/tools && $(BUILD) -o "$(abspath $(BIN))/nats" github.com/nats-io/natscli/nats
	@cd benchmarks && $(BUILD) -o "$(abspath $(BIN))/bench-stock" ./cmd/stock
	@$(BIN)/bench-stock -peregrine $(PEREGRINE) -reference $(REFERENCE) -nats $(BIN)/nats -dir $(BIN) $(ARGS)

.PHONY: bench-tail
bench-tail: ## p50 to p99.99 at a steady load, default and tuned, with a chart in bin/tail.svg (ARGS="-duration 10s -rounds 1")
	@$(MAKE) --no-print-directory bench-wide ARGS="-latency -only 'paced-.*' -duration 30s -svg $(BIN)/tail.svg $(ARGS)"

.PHONY: bench-wide
bench-wide: build reference ## CPU time and memory of hundreds of everyday operations, with a chart in bin/wide.svg (ARGS=-latency times a bystander instead; ARGS=-h lists all)
	@cd benchmarks && $(BUILD) -o "$(abspath $(BIN))/bench-wide" ./cmd/wide
	@$(BIN)/bench-wide -peregrine $(PEREGRINE) -reference $(REFERENCE) -dir $(BIN) -svg $(BIN)/wide.svg $(ARGS)

.PHONY: bench-slowdisk
bench-slowdisk: build reference ## disk writes in a row for each operation, on mock cloud volumes (needs root on Linux; ARGS="-delay 20ms"; ARGS=-h lists all)
	@cd benchmarks && $(BUILD) -o "$(abspath $(BIN))/bench-slowdisk" ./cmd/slowdisk
	@$(BIN)/bench-slowdisk -peregrine $(PEREGRINE) -reference $(REFERENCE) -dir $(BIN) $(ARGS)

.PHONY: monitoring-cost
monitoring-cost: ## CPU time of scrapes and a dashboard with 9,000 connections, 1,000 streams and 10,000 consumers
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./monitoring -run TestCost

.PHONY: reference
reference: ## build bin/nats-server, the version that the tests compare with
	@mkdir -p $(BIN)
	CGO_ENABLED=0 $(GO) -C conformance/testdata/reference build -o "$(abspath $(REFERENCE))" $(REFERENCE_PACKAGE)

##@ Installation and packages

# packaging/install gets PREFIX, DESTDIR and SYSCONFDIR in its environment.
# sudo often hides Go. Then the binary of an earlier `make build` is installed.
.PHONY: install
install: $(if $(shell command -v $(GO)),build) ## install the binary, its unit, configuration and manual (PREFIX=/usr/local DESTDIR=)
	packaging/install $(PEREGRINE)

.PHONY: uninstall
uninstall: ## remove what install has put there, except for the configuration
	packaging/install --remove

.PHONY: package
package: build ## build packages for all systems, with checksums, in bin/packages (only Linux: ARCHES="amd64 arm64 armhf" FORMATS="deb rpm tar oci")
	@rm -rf $(BIN)/stage $(BIN)/packages
	@for platform in $(PACKAGED); do \
		stage=$(BIN)/stage/$$platform arch=$${platform#*-}; mkdir -p $$stage; \
		echo "building for $$platform"; \
		GOOS=$${platform%-*} GOARCH=$${arch%hf} GOARM=7 $(STRIPPED) -o $$stage/peregrine ./cmd/peregrine; \
		for prefix in /usr /usr/local; do \
			DESTDIR=$$stage/$$(basename $$prefix) PREFIX=$$prefix SYSCONFDIR=/etc packaging/install $$stage/peregrine $(PEREGRINE) >/dev/null; \
		done; \
	done
	$(FEW_COLLECTIONS) $(GO) -C tools build -buildvcs=false -tags nfpm -o "$(abspath $(BIN))/stage/package" ./package
	$(BIN)/stage/package -program $(PEREGRINE) -release "$(RELEASE)" -formats "$(FORMATS)" -certificates "$(CERTIFICATES)" -out $(BIN)/packages $(PACKAGED:%=$(BIN)/stage/%)
	@rm -rf $(BIN)/stage

# The second build has another folder, umask and time zone.
.PHONY: package-twice
package-twice: ## build the packages of this commit in two clones, and fail unless their bytes are the same (needs git)
	@top=$$(mktemp -d); trap 'rm -rf "$$top"' EXIT; \
	(umask 022; git clone -q . "$$top/first"; TZ=UTC $(SUBMAKE) -C "$$top/first" package BIN=bin); \
	(umask 077; git clone -q . "$$top/the/second"; TZ=Asia/Tokyo $(SUBMAKE) -C "$$top/the/second" package BIN=bin); \
	diff "$$top/first/bin/packages/SHA256SUMS" "$$top/the/second/bin/packages/SHA256SUMS"; \
	cat "$$top/first/bin/packages/SHA256SUMS"

.PHONY: image
image: ## build the container image IMAGE (peregrine) without pulling anything (needs docker, or DOCKER=podman)
	@mkdir -p $(BIN)/linux
	GOOS=linux $(STRIPPED) -o $(BIN)/linux/peregrine ./cmd/peregrine
	packaging/image "$(DOCKER)" $(BIN)/linux/peregrine "$(CERTIFICATES)" $(IMAGE)

# Steps of other targets.

.PHONY: testrun
testrun:
	@$(GO) -C tools build -buildvcs=false -o "$(abspath $(BIN))/testrun" ./testrun

# `go tool` ignores the build flags in GOFLAGS, and would compile the standard library a second time.
.PHONY: analysers
analysers:
	$(GO) -C tools build -buildvcs=false -o "$(ANALYSERS)/" tool

# The binaries that tests start are compiled first, because a compiler would starve the servers.
.PHONY: programs
programs: check-deps
	cd conformance && $(FEW_COLLECTIONS) $(GO) build -buildvcs=false peregrine
	$(FEW_COLLECTIONS) $(GO) -C conformance/testdata/reference build -buildvcs=false tool ./embedded
	$(FEW_COLLECTIONS) $(GO) -C conformance/testdata/tools build -buildvcs=false tool
	$(FEW_COLLECTIONS) $(GO) -C tools build -buildvcs=false -tags nfpm -o /dev/null ./package

.PHONY: check-deps
check-deps:
	@tools/deps check

.PHONY: browser
browser:
	@tools/deps install chromium

.PHONY: mosquitto
mosquitto:
	@tools/deps install mosquitto mosquitto-clients
