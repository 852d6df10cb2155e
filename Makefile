# The index of what can be done here. `make help` prints it.
#
# Needs Go (go.mod says which), for `race` a C compiler, and for the tests of nats.js
# Node.js with npm, and Chromium; for those of the manual curl and jq; for those of MQTT
# mosquitto and its clients. Downloads go through Go's module mechanism and npm; nothing
# else is fetched, except that root on Debian gets Chromium and mosquitto by itself.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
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

.PHONY: help
help: ## show this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## /\1|/' | while IFS='|' read -r target text; do printf '  %-15s %s\n' "$$target" "$$text"; done

.PHONY: run
run: build ## build, then serve on 127.0.0.1:4222 (ARGS="-DV -m 8222" adds options)
	exec $(PEREGRINE) -a $(ADDR) -p $(PORT) $(ARGS)

.PHONY: cluster
cluster: build ## three servers with replicated JetStream on 127.0.0.1:4222 to 4224, with their data in bin/cluster
	exec tools/cluster $(PEREGRINE) $(BIN)/cluster

.PHONY: build
build: ## build bin/peregrine
	@mkdir -p $(BIN)
	$(BUILD) -o $(PEREGRINE) ./cmd/peregrine

# packaging/install gets PREFIX, DESTDIR and SYSCONFDIR in its environment.
# sudo often hides Go. Then the program of an earlier `make build` is installed.
.PHONY: install
install: $(if $(shell command -v $(GO)),build) ## install the program, its unit, configuration and manual (PREFIX=/usr/local DESTDIR=)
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
		GOOS=$${platform%-*} GOARCH=$${arch%hf} GOARM=7 $(BUILD) -o $$stage/peregrine ./cmd/peregrine; \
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

# With these settings, all steps share one compilation of each package with `make build`, and so do all checkouts.
test suites programs analysers quick vet crossvet lint platforms: export CGO_ENABLED := 0
test suites programs analysers quick vet crossvet lint platforms windows arm: export GOFLAGS += -trimpath
# No debugger reads these programs, and the compiler needs a tenth of its time for the debug information.
# The server's packages keep it, because other flags would compile them a second time.
WITHOUT_DWARF := peregrine/conformance github.com/nats-io/nats-server github.com/nats-io/natscli github.com/nats-io/jsm.go honnef.co golang.org/x/tools
test suites programs analysers quick vet crossvet lint: export GOFLAGS += -ldflags=-w $(WITHOUT_DWARF:%=-gcflags=%/...=-dwarf=false)

# The analysers and the compiler make much garbage. Tests must not inherit these settings.
FEW_COLLECTIONS := GOGC=400 GOMEMLIMIT=2GiB
# With -short, tests take a sample of their seeds, sizes and cases. `make whole` runs them without it.
SHORT ?= -short
TEST_FLAGS := $(SHORT) -vet=off -timeout 20m -exec "env -u GOGC -u GOMEMLIMIT"
TEST := $(FEW_COLLECTIONS) $(GO) test $(TEST_FLAGS)
SUBMAKE := $(MAKE) --no-print-directory
SIM := internal/testworld/sim
# The packages that have files for builds with the tag invariants.
TAGGED = $(sort $(dir $(shell grep -rlE --include='*.go' '^//go:build.* invariants' .)))
# The packages whose tests take too long for `make quick`. All others take part in it.
SLOW := $(SIM) internal/commands/bench jetstream jetstream/commitlog jetstream/engine
# $(call except,FOLDERS) lists the other packages of the root module.
except = $$($(GO) list -e ./... | grep -vxF $(1:%=-e peregrine/%))

# Many tests use one processor, or wait for servers. vet and staticcheck use the idle time.
.PHONY: test
test: format ## formatting, vet for all platforms, staticcheck and all tests of all modules
	@tools/beside 19 '$(FEW_COLLECTIONS) $(SUBMAKE) crossvet lint' '$(SUBMAKE) suites'

# The simulations have virtual time, so they too can do with the idle time.
.PHONY: suites
suites: ## all tests of all modules, without formatting, vet and staticcheck
	@tools/beside 19 '$(TEST) -timeout 80m -tags invariants ./$(SIM) ./raft' '$(SUBMAKE) real-time'

.PHONY: whole
whole: ## all tests of all modules, with the seeds, sizes and cases of which test takes a sample
	$(SUBMAKE) suites SHORT=

# The programs that benchmarks/ and conformance/ start are compiled before their tests, because a compiler would starve the servers.
.PHONY: real-time
real-time:
	tools/beside 0 '$(SUBMAKE) browser mosquitto' '$(TEST) $(call except,$(SIM) raft)'
	$(SUBMAKE) programs
	tools/beside 5 '$(TEST) -tags invariants $(TAGGED); $(TEST) -tags invariants -run Invariants ./jetstream/store' \
		'cd tools; $(TEST) -count=1 ./promise ./package ./figures ./crossvet; cd ../benchmarks; $(TEST) -count=1 ./...'
	$(FEW_COLLECTIONS) GO=$(GO) conformance/run $(TEST_FLAGS)

.PHONY: programs
programs:
	cd conformance && $(FEW_COLLECTIONS) $(GO) build -buildvcs=false tool peregrine
	$(FEW_COLLECTIONS) $(GO) -C tools build -buildvcs=false -tags nfpm -o /dev/null ./package

.PHONY: quick
quick: format ## a first check: formatting, vet, the fast packages, eight simulated runs, a stock client against the program
	$(GO) vet ./...
	$(TEST) $(call except,$(SLOW))
	$(TEST) -tags invariants -run 'TestSeeds$$' ./$(SIM) -servers 1,3 -runs 8
	cd conformance && $(TEST) -count=1 ./smoke

# Without Chromium, the test that needs it fails and names what to install.
.PHONY: browser
browser: ## install Debian's Chromium if there is none and this user may (CHROMIUM=path names another)
	@if [ -z "$${CHROMIUM:-}" ] && ! command -v chromium chromium-browser google-chrome google-chrome-stable chrome >/dev/null \
		&& [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null; then \
		echo "apt-get install chromium"; \
		apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends chromium >/dev/null \
			|| echo "Chromium cannot be installed"; \
	fi

# Without them, the tests that need them fail and name what to install. Debian's package would start and enable a
# broker on port 1883, so only its libraries are installed, and the program is taken from the package file.
.PHONY: mosquitto
mosquitto: ## install Debian's mosquitto and its clients, without a service, if they are missing and this user may
	@if [ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null && ! { command -v mosquitto_pub && command -v mosquitto /usr/sbin/mosquitto; } >/dev/null; then \
		echo "apt-get install mosquitto-clients; apt-get download mosquitto"; \
		dir=$$(mktemp -d); trap 'rm -rf "$$dir"' EXIT; \
		{ apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends mosquitto-clients \
			$$(apt-cache depends -i mosquitto | awk '$$1 == "Depends:" && $$2 ~ /^lib/ { print $$2 }') >/dev/null \
			&& { command -v mosquitto /usr/sbin/mosquitto >/dev/null || { cd "$$dir" && apt-get download -qq mosquitto 2>/dev/null \
			&& dpkg-deb -x mosquitto_*.deb . && install usr/sbin/mosquitto /usr/local/bin/; }; }; } || echo "mosquitto cannot be installed"; \
	fi

.PHONY: format
format: ## fail when a file is not gofmt-ed
	@echo "gofmt -l ."
	@files="$$(gofmt -l .)"; \
	if [ -n "$$files" ]; then echo "not gofmt-ed:"; echo "$$files"; exit 1; fi

.PHONY: vet
vet: ## go vet in all modules
	$(GO) vet ./...
	$(GO) vet -tags invariants $(TAGGED)
	@for module in $(MODULES) tools; do echo "$(GO) vet ./...  (in $$module)"; ( cd $$module && $(GO) vet -tags platforms,overload ./... ); done

# tools/ is a module of its own: what it needs stays out of the product's go.mod.
ANALYSERS = $(abspath $(BIN))/analysers
STATICCHECK = "$(ANALYSERS)/staticcheck"

# `go tool` ignores the build flags in GOFLAGS, and would compile the standard library a second time.
.PHONY: analysers
analysers:
	$(GO) -C tools build -buildvcs=false -o "$(ANALYSERS)/" tool

PLATFORMS ?= windows/amd64 darwin/arm64 freebsd/amd64 linux/arm64 linux/arm

# Without Go's caches, this takes a fraction of the time of go vet. Its live data would fill the limit of FEW_COLLECTIONS.
.PHONY: crossvet
crossvet: analysers ## the checks of go vet in all modules, and in the root module also for Windows, macOS, FreeBSD and ARM
	@crossvet="$(ANALYSERS)/crossvet" here=$$($(GO) env GOOS)/$$($(GO) env GOARCH); export GOGC=300 GOMEMLIMIT=3GiB; \
	"$$crossvet" -platforms "$$here $(PLATFORMS)" ./...; \
	"$$crossvet" -platforms $$here -tags invariants $(TAGGED); \
	for module in $(MODULES) tools; do ( cd $$module && "$$crossvet" -platforms $$here -tags platforms,overload ./... ); done

# The programs are thrown away, so the compiler skips its optimiser and the debug information.
.PHONY: platforms
platforms: ## build the program for Windows, macOS, FreeBSD and ARM
	@for platform in $(PLATFORMS); do \
		echo "build for $$platform"; \
		GOOS=$${platform%/*} GOARCH=$${platform#*/} $(FEW_COLLECTIONS) $(GO) build -buildvcs=false -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o /dev/null ./cmd/peregrine; \
	done

.PHONY: macos
macos: ## go vet of the root module as on macOS
	GOOS=darwin GOARCH=arm64 $(GO) vet ./...

.PHONY: lint
lint: analysers ## staticcheck in all modules
	@for module in . $(MODULES) tools; do echo "staticcheck ./...  (in $$module)"; ( cd $$module && $(STATICCHECK) $$([ $$module != conformance ] || echo -tags=platforms,overload) ./... ); done

# One file of tools/package imports nfpm. Analysing that library takes longer than the rest of tools/.
.PHONY: lint-nfpm
lint-nfpm: analysers ## vet and staticcheck of tools/package with nfpm
	cd tools && $(GO) vet -tags nfpm ./package && $(STATICCHECK) -tags nfpm ./package

# A simulated run does one step at a time, so a sample is enough for the detector.
.PHONY: race
race: ## tests of the root module with the race detector; of the simulation, 16 runs
	CGO_ENABLED=1 $(GO) test -vet=off -race -timeout 60m $(call except,$(SIM))
	CGO_ENABLED=1 $(GO) test -vet=off -race -timeout 60m -run 'TestSeeds$$' ./$(SIM) -servers 1,3 -runs 16

.PHONY: invariants
invariants: ## tests of the root module with costly checks compiled in
	$(GO) test -tags invariants ./...

.PHONY: engine
engine: ## tests of the loops, the server and all of conformance with another engine (ENGINE=io_uring)
	$(GO) test -count=1 ./loop/enginetest
	ENGINE=$(or $(ENGINE),io_uring) $(GO) test -count=1 ./server
	cd conformance && ENGINE=$(or $(ENGINE),io_uring) $(GO) test -count=1 -timeout 60m ./...

.PHONY: fuzz
fuzz: ## every fuzz test for FUZZTIME (10s)
	@GO=$(GO) tools/fuzz $(FUZZTIME)

.PHONY: sweep
sweep: ## damage every byte of the storage engine's files, cut them at every length, and fail every disk call (an hour; test takes a sample)
	$(GO) test -count=1 -timeout 120m -run 'TestFaultAtEveryCall|TestCorruptionEverywhere|TestInspectDamage|TestCopiesDamaged|TestTailFlipped|TestEveryByteFlipped|TestEveryTruncation|TestDamage$$' \
		./jetstream/store ./jetstream/engine ./jetstream/commitlog ./jetstream/inspect -whole

.PHONY: windows
windows: ## test peregrine.exe under Wine (needs Debian's wine64 and gcc-mingw-w64-x86-64-win32)
	GO=$(GO) tools/emulate windows

.PHONY: arm
arm: ## test the programs for arm64 and for ARMv7 under QEMU (needs Debian's qemu-user-static)
	GO=$(GO) tools/emulate arm64 arm

# The newest nats-server needs a newer Go than go.mod names. The go command fetches that toolchain as a module.
NEXT_GO ?= go1.27.3
NEXT_REFERENCE ?= v2.15.4
next next-reference: export GOTOOLCHAIN := $(NEXT_GO)

.PHONY: next-reference
next-reference: ## build bin/next/nats-server, the release NEXT_REFERENCE (v2.15.4)
	CGO_ENABLED=0 GOBIN="$(abspath $(BIN))/next" $(GO) install $(REFERENCE_PACKAGE)@$(NEXT_REFERENCE)

.PHONY: next
next: next-reference ## all tests under NEXT_GO (go1.27.3), and against that nats-server
	$(GO) version
	$(BIN)/next/nats-server --version
	env -u PEREGRINE_BIN REFERENCE_BIN="$(abspath $(BIN))/next/nats-server" $(SUBMAKE) suites

LAST_RELEASE ?= 75665f8b
.PHONY: update
update: ## update a cluster under load from LAST_RELEASE and from the oldest release that may run beside this one, and go back (needs git)
	git cat-file -e '$(LAST_RELEASE)^{commit}'
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./replicated -run TestUpdateFrom -timeout 30m
	cd conformance && SOAK=1 PREVIOUS_REVISION=$(LAST_RELEASE) $(GO) test -count=1 -v ./replicated -run TestUpdateFromThePreviousRelease -timeout 30m

.PHONY: release-check
release-check: ## all that make test has no time for, with a line for each check and logs in bin/release-check (CHECKS="race kill" runs some)
	@tools/release-check $(BIN)/release-check $(CHECKS)

.PHONY: check
check: test lint-nfpm race invariants ## what review runs

.PHONY: reference
reference: ## build bin/nats-server, the version that the tests compare with
	@mkdir -p $(BIN)
	cd conformance && CGO_ENABLED=0 $(GO) build -o ../$(REFERENCE) $(REFERENCE_PACKAGE)

.PHONY: bench
bench: build reference ## compare with nats-server, quickly (SCENARIO=name,name PAIRS=5)
	$(PEREGRINE) bench --reference $(REFERENCE) --scenario $(SCENARIO) --pairs $(PAIRS)

.PHONY: bench-full
bench-full: build reference ## every scenario, with reports under bin/bench
	@mkdir -p $(BIN)/bench
	$(PEREGRINE) bench --reference $(REFERENCE) --scenario full --pairs $(PAIRS) \
		--json $(BIN)/bench/report.json --markdown $(BIN)/bench/report.md --html $(BIN)/bench/report.html

.PHONY: bench-compare
bench-compare: ## compare with another revision, whole and by micro-benchmarks (BASE=revision, needs git), or with a report (BASE=FILE.json)
	@if [ -z "$(BASE)" ]; then echo "say with what: make bench-compare BASE=main, or BASE=benchmarks/results/run-2-cores.json"; exit 1; fi
	cd benchmarks && $(GO) run ./cmd/compare $(if $(filter %.json,$(BASE)),-base "$(abspath $(BASE))",-base "$(BASE)" -micro $(ROUNDS)) \
		--scenario $(SCENARIO) --pairs $(PAIRS) $(ARGS)

.PHONY: bench-engines
bench-engines: build ## compare two engines of the event loops (A=io_uring B=epoll SCENARIO=name,name PAIRS=5)
	$(PEREGRINE) bench --server-name $(or $(A),io_uring) --server-args "--engine $(or $(A),io_uring)" \
		--reference $(PEREGRINE) --reference-name $(or $(B),epoll) --reference-args "--engine $(or $(B),epoll)" \
		--scenario $(if $(filter file,$(origin SCENARIO)),2to10-1k$(comma)rr16-64$(comma)rr64-1k$(comma)fan200-paced$(comma)trickle9k,$(SCENARIO)) --pairs $(PAIRS)

.PHONY: bench-store
bench-store: build ## the storage engine against the disk of DIR (default bin/bench), ARGS="--only append"
	@mkdir -p $(BIN)/bench
	$(PEREGRINE) store bench $(ARGS) $(or $(DIR),$(BIN)/bench)

.PHONY: kill
kill: ## kill the server KILLS times (100) under load, break its disk, and compare what is left; then the same with a cluster, and Jepsen's faults (SEED=n repeats a run)
	cd conformance && KILLS=$(KILLS) $(GO) test -count=1 -v ./durability -run 'TestKill|TestFaultsInTurn' -timeout 2h
	cd conformance && KILLS=$(KILLS) SOAK=1 $(GO) test -count=1 -v ./replicated -run 'TestKill|TestJepsen|CausesNoElection' -timeout 2h

.PHONY: sim
sim: ## simulate SERVERS (1, or a list such as 3,3,3,5) servers on all processors, with faults for MINUTES (10), from SEED (1) on, at most SEQUENCES runs (TRACE=file traces SEED alone; QUEUES=1 runs only queues, MQTT=1 runs MQTT, EDGES=1 runs a hub with edges, DIRECT=1 writes most messages straight to their blocks, DELAYS=1 delays one connection, goroutine or disk by minutes, SCARCE=1 floods servers with little CPU, memory or disk)
	$(GO) test -tags invariants -count=1 -v -timeout $$(( $(or $(MINUTES),10) + 10 ))m -run 'TestSeeds$$' ./internal/testworld/sim \
		-servers $(or $(SERVERS),1) -seed $(or $(SEED),1) -runs $(or $(SEQUENCES),1000000000) -for $(or $(MINUTES),10)m $(if $(QUEUES),-queues) $(if $(MQTT),-mqtt) $(if $(EDGES),-edges) $(if $(DIRECT),-direct) $(if $(DELAYS),-delays) $(if $(SCARCE),-scarce) $(if $(TRACE),-tracefile "$(abspath $(TRACE))")

.PHONY: sim-backup
sim-backup: ## simulate one and three servers that back up to a store with faults (MINUTES, SEED, SEQUENCES and TRACE as for sim)
	$(GO) test -tags invariants -count=1 -v -timeout $$(( $(or $(MINUTES),10) + 10 ))m -run 'TestContinuousBackup$$' ./internal/testworld/sim \
		-seed $(or $(SEED),1) -runs $(or $(SEQUENCES),1000000000) -for $(or $(MINUTES),10)m $(if $(TRACE),-tracefile "$(abspath $(TRACE))")

# The test compiles the server itself, so the tag is in the environment.
.PHONY: sim-traps
sim-traps: export GOFLAGS += -tags=invariants
sim-traps: ## plant 38 ways to lose data or break the rules of queues, MQTT and edges in the server, and let the simulation find each
	$(GO) test -count=1 -v -timeout 70m -run 'TestTraps$$' ./internal/testworld/sim -traps

.PHONY: sim-raft
sim-raft: ## simulate the raft groups alone, for SEEDS (2000) seeds
	SEEDS=$(or $(SEEDS),2000) $(GO) test -tags invariants -count=1 -timeout 60m -run 'TestSimulation$$' ./raft

.PHONY: compare-api
compare-api: build reference ## ask both servers about streams at random, for MINUTES (10), from SEED (1) on, at most SEQUENCES times
	cd conformance && SEED=$(or $(SEED),1) MINUTES=$(or $(MINUTES),10) SEQUENCES=$(or $(SEQUENCES),1000000000) \
		PEREGRINE_BIN=$(CURDIR)/$(PEREGRINE) REFERENCE_BIN=$(CURDIR)/$(REFERENCE) \
		$(GO) test -count=1 -v -timeout $$(( $(or $(MINUTES),10) + 10 ))m -run 'TestRandom' ./jetstream

.PHONY: soak
soak: ## the long variants of the load tests, and ten times the usual streams and consumers, up to two hours
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./load -timeout 1h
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
	cd benchmarks && SOAK=1 $(GO) test -count=1 -v -run 'TestEveryScenario|TestScalingLoads' -timeout 1h .

.PHONY: overload
overload: ## three servers in control groups with little CPU, memory and disk, against floors (needs root on Linux; ROWS="disk soak" runs some, SOAK_MINUTES=60)
	@[ "$$($(GO) env GOOS)" = linux ] || { echo "make overload needs the control groups of Linux"; exit 1; }
	cd conformance && $(GO) test -count=1 -v -timeout $$(( $(or $(SOAK_MINUTES),60) + 90 ))m -tags overload ./overload \
		-rows "$(ROWS)" -soak $(or $(SOAK_MINUTES),60)m

.PHONY: prometheus
prometheus: ## let Prometheus scrape servers, and promtool check metrics and alert rules (needs Debian's prometheus)
	cd conformance && $(GO) test -count=1 -v -tags prometheus ./monitoring -run 'TestProm'

.PHONY: s3
s3: ## back up to MinIO and SeaweedFS on loopback (needs minio and weed in PATH, from their packages)
	cd conformance && $(GO) test -count=1 -v -timeout 20m -tags s3servers ./backups -run 'TestReal'

.PHONY: monitoring-cost
monitoring-cost: ## CPU time of scrapes and a dashboard with 9,000 connections, 1,000 streams and 10,000 consumers
	cd conformance && SOAK=1 $(GO) test -count=1 -v ./monitoring -run TestCost

.PHONY: screenshots
screenshots: browser ## pictures of every page of the dashboard, in bin/screenshots
	@mkdir -p $(BIN)/screenshots
	cd conformance && SCREENSHOTS="$(abspath $(BIN))/screenshots" $(GO) test -count=1 ./monitoring -run TestScreenshots

.PHONY: image
image: ## build the container image IMAGE (peregrine) without pulling anything (needs docker, or DOCKER=podman)
	@mkdir -p $(BIN)/linux
	GOOS=linux $(BUILD) -o $(BIN)/linux/peregrine ./cmd/peregrine
	packaging/image "$(DOCKER)" $(BIN)/linux/peregrine "$(CERTIFICATES)" $(IMAGE)

.PHONY: containers
containers: ## run the image alone and as a cluster, and the unit under systemd (needs root, and Debian's podman, runc and systemd)
	cd conformance && PREVIOUS_REVISION=$(LAST_RELEASE) $(GO) test -count=1 -v -timeout 30m -tags containers ./containers

.PHONY: clean
clean: ## remove what was built
	rm -rf $(BIN)
