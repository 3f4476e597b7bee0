# Lockstep. `make help` lists what there is; `make demo` is the place to start.
#
# Everything is built from this checkout with the Go toolchain. `make test-servers` also brings up real servers (see
# deploy/dev/devctl) in a directory of their own and takes them down again, also on Ctrl-C.

SHELL := /bin/bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help

GO ?= go
# Every target compiles with the release's settings, so all targets and all clones share one build cache.
export CGO_ENABLED := 0
# The linker drops debug information, so the compiler need not write it.
COMPILE := -trimpath -gcflags=all=-dwarf=false
export GOFLAGS := $(COMPILE) $(filter-out $(COMPILE),$(shell $(GO) env GOFLAGS))
# Lint checks the files added after this commit.
BASELINE ?= 554ac7a0f76b1dfd44f7148daac582fb24cd720a
# The released commits that the compatibility checks and the upgrade test compare with. Add one line for each release.
RELEASES := 554ac7a0f76b1dfd44f7148daac582fb24cd720a
RELEASES += 56daffe1f809802798e6d85c1252460a2e395218
RELEASES += c314f9d29c85ba758b023ebbf35f957e75b4b32b
RELEASES += d809313205d3ba396190b1a6dcc36319bdcd47c9
RELEASES += 9021b94de17fc2f8180f16b7221b199e06e911bf
GATES := $(GO) run ./deploy/dev/internal/gates
# Runs the command after its first argument, and prints how long that took.
STAGE := deploy/dev/stage.sh
FUZZTIME ?= 20s
DIR ?= .dev
VERSION := $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)

FIRST_TARGETS := demo build test test-servers chaos help

.PHONY: help
help: ## show this list
	@awk -F ':.*## ' -v first='$(FIRST_TARGETS)' '/^## / {rest = rest "\n" substr($$0, 4) "\n"} \
	  /^[a-z-]+:.*## / {line[$$1] = sprintf("  %-23s %s\n", $$1, $$2); if (!index(" " first " ", " " $$1 " ")) rest = rest line[$$1]} \
	  END {print "Start here"; n = split(first, names, " "); for (i = 1; i <= n; i++) printf "%s", line[names[i]]; printf "%s", rest}' $(MAKEFILE_LIST)

## Building

# The programs are linked like those of a release. One command links them in parallel.
BUILD = $(GO) build -ldflags '-s -w -X main.version=$(VERSION)' -o bin/
PROGRAMS := ./coordinator/cmd/lockstep ./participants/cmd/lockstep-participants
CHAOS_PROGRAM := ./chaos/cmd/lockstep-chaos

.PHONY: build
build: ## bin/lockstep and bin/lockstep-participants
	$(BUILD) $(PROGRAMS)

.PHONY: lockstep-chaos
lockstep-chaos: ## bin/lockstep-chaos, which makes faults and runs the chaos suite; the demo runs it
	$(BUILD) $(CHAOS_PROGRAM)

DIST_ARCH ?= $(shell $(GO) env GOARCH)
DIST_JAVA ?= true
DIST_CLIENTS ?= true

.PHONY: dist
dist: ## archives, Debian packages and OCI images in dist/, for DIST_ARCH (such as amd64,arm64), the starter as a Maven repository, and the client libraries
	$(GO) -C deploy/internal/dist run . -root $(CURDIR) -version $(VERSION) -arch $(DIST_ARCH) -java=$(DIST_JAVA) -clients=$(DIST_CLIENTS)

.PHONY: clients
clients: ## only the Python wheel and the npm package, in dist/
	participants/clients/build.sh $(VERSION) dist

DEMO_DB := $(if $(DB), --db "$$LOCKSTEP_TEST_$(if $(filter postgres,$(DB)),POSTGRES,MYSQL)_URL")
DEMO_KAFKA := $(if $(filter real,$(KAFKA)), --kafka "$$LOCKSTEP_TEST_KAFKA_URL")

.PHONY: demo
demo: $(if $(DB)$(KAFKA),devctl) ## two regions: a kill, a handover, a cut, drift, an unattended failover and failback; counted to the cent (DB=postgres or mysql, KAFKA=real: private servers)
	$(BUILD) $(PROGRAMS) $(CHAOS_PROGRAM)
	@$(if $(DB)$(KAFKA),bin/devctl run -- sh -c 'exec bin/lockstep demo$(DEMO_DB)$(DEMO_KAFKA)',bin/lockstep demo)

## Generating and checking code

.PHONY: generate
generate: ## regenerate what is generated from the code
	$(GO) generate ./...

.PHONY: proto
proto: ## regenerate the protobuf code (needs protoc, protoc-gen-go, protoc-gen-go-grpc)
	protoc --go_out=. --go_opt=module=github.com/lockstep-tx/lockstep --go-grpc_out=. --go-grpc_opt=module=github.com/lockstep-tx/lockstep \
	  coordinator/record/recordpb/record.proto coordinator/peer/peerpb/peer.proto coordinator/api/apipb/lockstep.proto \
	  coordinator/api/apipb/accounts.proto participants/branch/batchpb/batch.proto

.PHONY: verify
verify: ## fail if a generated file is not up to date (on a clean checkout)
	$(GO) generate ./...
	git diff --exit-code

.PHONY: lint
lint: ## gofmt and go vet on all Go files, golangci-lint on those added after BASELINE, oxlint and tsc on the console, Checkstyle and javac on Java
	@unformatted=$$(gofmt -l chaos coordinator deploy docs participants region); \
	if [ -n "$$unformatted" ]; then echo "not formatted:"; echo "$$unformatted"; echo "next: gofmt -w ."; exit 1; fi
	$(GO) vet -tags servers ./...
	$(GATES) lint --baseline $(BASELINE)

.PHONY: compat
compat: test-programs ## fail on changes to the libraries, protobuf, HTTP APIs, commands or flags that break users of RELEASES
	$(GATES) compat --bin $(TEST_BIN) $(RELEASES)

## Testing

# TESTFLAGS is added to every go test command, for example -json or -failfast.
TESTFLAGS ?=
TEST_BIN := $(CURDIR)/bin/test
# The tests spend much of their time waiting, so more of them run at once than two cores could keep busy.
# GOGC trades memory for less time spent on garbage collection in the many small processes.
lint compat test-programs dtm-server devctl: export GOGC = 400
GOTEST = env GOGC=300 LOCKSTEP_TEST_BIN=$(TEST_BIN) $(GO) test -vet=off -count 1 -p 2 -parallel 3 -timeout 30m $(TESTFLAGS)
# Linking is a seventh of the tests' CPU time, and Go skips it for a test binary that was kept and is up to date.
keep = -ldflags '-s -w' -o $(TEST_BIN)/$(1)/
# The binaries are named after their packages, so those that share a name cannot be kept.
NAMESAKES = $(shell $(GO) list -find -tags servers ./... | awk -F/ '{n[$$NF]++; all[$$NF] = all[$$NF] " " $$0} END {for (name in n) if (n[name] > 1) print all[name]}')
# SQLite is C translated to Go. Instrumenting it makes it many times slower and checks none of our code.
RACETEST = env CGO_ENABLED=1 $(GOTEST) -race -gcflags 'modernc.org/...=-race=false'
# The packages whose concurrency matters most.
RACE := ./coordinator/engine/... ./participants/... ./coordinator/txn/... ./coordinator/store/... ./coordinator/invoke/... ./coordinator/dtmwire/...
# Those of them that share memory between goroutines on the payment path. make test-servers uses the race detector only for these.
QUICK_RACE := ./coordinator/engine ./participants/internal/payments/balance ./participants/branch ./coordinator/invoke
# Their long sequential tests, which the race detector would only slow down.
NORACE := TestNothingIsDecidedTwiceOrLost|TestALostRegionLeavesNothingHalfCommitted|TestEachRuleBites
# The tests that only make test-full runs, as a pattern for -skip.
LONG = $(shell sed -nE '/^Test/{s,/,$$/^,g;s,.*,^&$$,p;}' deploy/dev/long-tests.txt | paste -sd '|')
QUICK = -tags servers -short -skip '$(LONG)'
# The tests create and drop hundreds of databases, which is much faster in memory. That needs 8 GB that may hold programs.
IN_MEMORY = $(shell findmnt -nbo AVAIL,OPTIONS /dev/shm 2>/dev/null | awk '$$1 > 8e9 && !/noexec/ {print "/dev/shm"; exit}')
test test-servers test-full test-changed test-databases: export TMPDIR ?= $(or $(IN_MEMORY),/tmp)
# make unit leaves out whole deployments, the chaos suite and the benchmarks.
SYSTEM := ./coordinator/e2e ./coordinator/demo ./coordinator/internal/dev ./coordinator/bench/... ./chaos/...
# All packages except those given. The slowest come first, so that no long package runs alone at the end.
except = $(filter-out $(shell $(GO) list -find $(1)),$(shell $(GO) list -find $(2) ./coordinator/e2e ./chaos/cmd/lockstep-chaos ./region/replica ./chaos/drift ./region/journal ./coordinator/cmd/lockstep ./coordinator/server ./...))

.PHONY: test-programs
test-programs:
	$(GO) build -ldflags '-s -w' -o $(TEST_BIN)/ $(PROGRAMS) $(CHAOS_PROGRAM) ./participants/replicated/example

# Built before the tests, which would otherwise compile it several times at once while others wait on deadlines.
.PHONY: dtm-server
dtm-server:
	cd coordinator/bench/dtmpeer && GOWORK=off $(GO) build -o ../../../bin/dtmpeer .

.PHONY: unit
unit: test-programs ## the quick tests; they need only Go
	@$(GOTEST) -short -skip '$(LONG)' $(call except,$(SYSTEM))

# The packages that make test runs without the tag "servers". Their tests need no program but Go.
# The slowest come first, so that no long package runs alone at the end.
CORE_PATTERNS := ./participants/internal/payments/core ./participants/internal/payments ./coordinator/server ./participants/replicated
CORE_PATTERNS += ./coordinator/engine ./chaos/drift ./participants/... ./coordinator/... ./region/reconcile/... ./region/failover/...
CORE_PATTERNS += ./region/applier ./region/place ./region/posting ./region/survival
NOT_CORE := ./coordinator/e2e ./coordinator/demo ./coordinator/bench/... ./coordinator/internal/dev ./coordinator/internal/evaluation
NOT_CORE += ./coordinator/dtmimport ./participants/barrier/redisbarrier
with_tests = $(shell $(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' $(1))
directories = $(patsubst $(shell $(GO) list -m)/%,./%,$(1))
CORE = $(filter-out $(call with_tests,$(NOT_CORE)),$(call with_tests,$(CORE_PATTERNS)))
# Those of them that also have tests on real servers.
CORE_ON_SERVERS = $(filter $(call directories,$(CORE)),$(shell grep -rlE '^//go:build.*servers' --include '*_test.go' ./chaos ./coordinator ./participants ./region | xargs dirname | sort -u))
FAILOVER_TEST := TestTwoRegionsFailOverWithoutAnOperator

.PHONY: test
test: ## the coordinator, DTM's protocol, the Go SDKs, the sidecar, payments, drift and a failover; needs only Go
	@$(STAGE) "1 of 3: build the programs" $(MAKE) --no-print-directory -s test-programs
	@$(STAGE) "2 of 3: test $(words $(CORE)) packages on embedded servers" $(MAKE) --no-print-directory core-tests
	@$(STAGE) "3 of 3: fail a region over without an operator" $(GOTEST) -run '^$(FAILOVER_TEST)$$' ./coordinator/internal/dev
	@echo "make test has passed. For the rest, on real servers that it installs as root, run: make test-servers"

.PHONY: core-tests
core-tests:
	@$(GOTEST) $(call keep,core) -short -skip '$(LONG)' $(filter-out $(NAMESAKES),$(CORE))
	@$(GOTEST) -short -skip '$(LONG)' $(filter $(NAMESAKES),$(CORE))

.PHONY: test-servers test-full
test-servers: ## what make test leaves out: lint, compat, upgrades and the tests on real servers; first lists what it installs and starts
test-full: ## make test and make test-servers, plus mutants, DTM under chaos, Spin and the long server matrices
test-servers test-full: devctl
	@echo "make $@: lint and compatibility checks, then the tests with these servers:"
	@bin/devctl plan
	@bin/devctl run -- $(MAKE) --no-print-directory -j1 checks $(if $(filter test-servers,$@),with-servers,java-with-servers with-servers-full)

# These share participants/java/target, so they run in turn.
.PHONY: checks
checks:
	@$(STAGE) "lint" $(MAKE) --no-print-directory lint
	@$(STAGE) "compatibility with the releases" $(MAKE) --no-print-directory compat
	@$(STAGE) "Python and TypeScript clients" $(MAKE) --no-print-directory test-clients

# These two need the servers' LOCKSTEP_TEST_* variables. with-servers repeats a test of make test only under the race detector, or on another database.
# The deployments of coordinator/e2e and coordinator/internal/dev run alone. Beside another package they get too little CPU time to keep their leases and deadlines.
# Two rejoins saturate two cores, so the deployments under --survive region run two at a time.
SURVIVAL = ^($(shell sed -nE 's/^func (Test\w+).*/\1/p' coordinator/e2e/survive*_test.go | paste -sd '|'))$$
.PHONY: with-servers with-servers-full
with-servers with-servers-full changed-with-servers: export LOCKSTEP_TEST_RELEASE_BINS = $(shell $(GATES) releases $(RELEASES))
with-servers: test-programs dtm-server
	@$(STAGE) "Java, and the race detector" $(MAKE) --no-print-directory -j2 --output-sync=line -o test-programs java-with-servers race-with-servers
	@$(STAGE) "the packages of make test on real servers" $(MAKE) --no-print-directory core-with-servers
	@$(STAGE) "end-to-end tests of --survive region" $(GOTEST) -parallel 2 $(call keep,plain) $(QUICK) -run '$(SURVIVAL)' ./coordinator/e2e
	@$(STAGE) "other end-to-end tests" $(GOTEST) $(call keep,plain) -tags servers -short -skip '$(SURVIVAL)|$(LONG)' ./coordinator/e2e
	@$(STAGE) "deployments of lockstep dev" $(GOTEST) -parallel 2 -tags servers -short -skip '^$(FAILOVER_TEST)$$|$(LONG)' ./coordinator/internal/dev
	@$(STAGE) "all other packages" $(MAKE) --no-print-directory others-with-servers

# This runs beside the Java tests, which use only one core.
.PHONY: race-with-servers
race-with-servers: test-programs
	@$(RACETEST) $(call keep,race) -tags servers -short -skip '^($(NORACE))$$|$(LONG)' $(QUICK_RACE)

SERVERTESTS = $(GO) run ./deploy/dev/internal/servertests
.PHONY: core-with-servers others-with-servers
core-with-servers: PACKAGES = $(filter-out $(QUICK_RACE),$(CORE_ON_SERVERS))
core-with-servers:
	@run=$$($(SERVERTESTS) run $(PACKAGES)); skip=$$($(SERVERTESTS) skip $(PACKAGES)); \
	$(GOTEST) -tags servers -short -run "$$run" -skip "$$skip"'|$(LONG)' $(PACKAGES)

others-with-servers: OTHERS = $(filter-out $(CORE),$(call except,./coordinator/e2e ./coordinator/internal/dev,-tags servers))
others-with-servers:
	@$(GOTEST) $(call keep,plain) $(QUICK) $(filter-out $(NAMESAKES),$(OTHERS))
	@$(GOTEST) $(QUICK) $(filter $(NAMESAKES),$(OTHERS))

# coordinator/e2e runs in two halves of similar length, because on slow cores the whole package outlasts the limit that detects a hang.
with-servers-full: test-programs dtm-server
	@$(RACETEST) -tags servers $(RACE)
	@$(GOTEST) $(call keep,plain) -tags servers -run '^TestA' ./coordinator/e2e
	@$(GOTEST) $(call keep,plain) -tags servers -skip '^TestA' ./coordinator/e2e
	@$(GOTEST) $(call keep,plain) -tags servers $(call except,./coordinator/e2e $(NAMESAKES),-tags servers)
	@$(GOTEST) -tags servers $(NAMESAKES)

SINCE ?= HEAD
.PHONY: test-changed changed-with-servers
test-changed: devctl ## the Go tests that the changes since SINCE (default: the last commit) can affect
	@changed=$$($(GATES) changed $(SINCE)) && if [ -z "$$changed" ]; then echo "nothing has changed since $(SINCE)"; \
	else bin/devctl run -- $(MAKE) --no-print-directory changed-with-servers CHANGED="$$(echo $$changed)"; fi

changed-with-servers: test-programs dtm-server
	@$(if $(filter-out ./coordinator/e2e,$(CHANGED)),$(GOTEST) $(QUICK) $(filter-out ./coordinator/e2e,$(CHANGED)))
	@$(if $(filter ./coordinator/e2e,$(CHANGED)),$(GOTEST) $(QUICK) ./coordinator/e2e)

# A short-lived JVM is faster without its optimizing compiler.
export MAVEN_OPTS += -XX:TieredStopAtLevel=1
MVN = mvn -B -q

.PHONY: test-java java-with-servers
test-java: devctl ## the Spring Boot starter and its example on PostgreSQL and MariaDB; installs the starter in the local Maven repository
	@bin/devctl run --only postgres,mariadb -- $(MAKE) --no-print-directory java-with-servers

java-with-servers: test-programs
	$(MVN) -f participants/java/pom.xml install
	$(MVN) -f participants/java/plan-example/pom.xml compile
	@$(GOTEST) -tags servers,infra -run TestExample ./chaos/internal/javatest

.PHONY: test-clients
test-clients: test-programs ## the Python and TypeScript libraries, installed outside the checkout, and the Django example in two regions
	@PATH="$(TEST_BIN):$$PATH" participants/clients/test.sh

.PHONY: test-databases
test-databases: test-programs ## commit transactions on MySQL 8.4, Redis Cluster, PgBouncer and PostgreSQL 18; installs them, and needs Debian and micromamba
	@$(GOTEST) -tags servers,infra -run '^TestSupported' ./coordinator/internal/dbtest

.PHONY: test-infra
test-infra: devctl test-programs ## failover, authentication and least privilege on production-like servers; needs micromamba (docs/testing.md)
	@bin/devctl run -- env $(GOTEST) -p 1 -tags servers,infra ./coordinator/internal/dbtest ./coordinator/internal/infratest
	@bin/devctl run --only etcd1,etcd2,etcd3,postgres,mariadb -- env $(GOTEST) -tags servers,infra -run BackupOnServers ./coordinator/e2e
	@$(GOTEST) -tags servers,infra -run Consul ./coordinator/internal/dtmcompat

.PHONY: test-deploy
test-deploy: devctl test-programs dist ## packages, Helm chart, Compose file, alerts and tracing with real tools; needs root and micromamba
	@bin/devctl run --only postgres -- env $(GOTEST) -tags servers,infra ./coordinator/internal/deploytest

VENDOR_SCRIPTS := participants/internal/channel/testdata/vendors
VENDOR_DIR ?= $(CURDIR)/bin/vendors

.PHONY: test-vendors
test-vendors: ## channel signatures and ISO 8583 messages against the vendors' SDKs; needs Python, a JDK and Maven
	python3 -m venv $(VENDOR_DIR)/python
	$(VENDOR_DIR)/python/bin/pip install -q --no-compile --disable-pip-version-check -r $(VENDOR_SCRIPTS)/requirements.txt
	$(VENDOR_DIR)/python/bin/ruff check --no-cache $(VENDOR_SCRIPTS)
	$(VENDOR_DIR)/python/bin/mypy --strict --disable-error-code import-untyped --cache-dir $(VENDOR_DIR)/mypy $(VENDOR_SCRIPTS)
	mvn -q -B -f $(VENDOR_SCRIPTS)/pom.xml dependency:copy-dependencies -DoutputDirectory=$(VENDOR_DIR)/java
	javac -Xlint:all -Werror -cp '$(VENDOR_DIR)/java/*' -d $(VENDOR_DIR)/classes $(VENDOR_SCRIPTS)/WeChatPeer.java
	LOCKSTEP_TEST_VENDORS=$(VENDOR_DIR) $(GO) test -tags vendors -count 1 -run '^TestVendor' $(TESTFLAGS) ./participants/internal/channel

.PHONY: race
race: ## the core packages under the race detector, without servers
	$(RACETEST) $(RACE)

## Model checking and simulation

.PHONY: spec
spec: devctl ## Spin on the model of the protocol over two regions, the larger worlds too (minutes, 1 GiB)
	@bin/devctl run -- $(GO) test -tags servers -count=1 -v -timeout 60m ./chaos/spec -spec.all

.PHONY: search
search: ## every state of one transaction with two branches and two holders, within larger bounds than the tests' (minutes, GiBs)
	$(GO) test -count=1 -v -timeout 60m -run TestNothingIsBroken ./chaos/search -larger

SIM_SEEDS ?= 6000
SIM_FROM ?= 1
SIM_JOURNALS ?= $(firstword $(wildcard /dev/shm) /tmp)

.PHONY: sim
sim: lockstep-chaos ## SIM_SEEDS seeds of the deterministic simulator from SIM_FROM on, in both modes, and a twentieth of them on real journals (minutes)
	bin/lockstep-chaos sim --from $(SIM_FROM) --seeds $(SIM_SEEDS)
	bin/lockstep-chaos sim --from $(SIM_FROM) --seeds $$(($(SIM_SEEDS) / 20)) --journals $(SIM_JOURNALS)
	$(GO) test -skip '^Test' -bench BenchmarkSimulator -benchtime 10x ./chaos/sim

CHAOS_OUT ?= chaos-out
CHAOS_ARGS ?=

# Existing jobs pass the wallet's flags and scenarios to make chaos. Those still select the wallet's set.
comma := ,
CHAOS_WORDS = $(subst =, ,$(subst $(comma), ,$(CHAOS_ARGS)))
PAYMENT_FLAGS = --seed --verbose --out --bin --every-column --hang-after --kafka-libs
PAYMENT_FLAGS += $(if $(filter handover drift partition kill region-loss survive,$(CHAOS_WORDS)),--scenario)

## Chaos and fuzzing

.PHONY: chaos
chaos: ## for pull requests: the payment service through a handover, drift, a partition, kills and a region loss with and without an operator; reports in CHAOS_OUT (docs/chaos.md)
chaos: $(if $(filter-out $(PAYMENT_FLAGS),$(filter --%,$(CHAOS_WORDS))),chaos-wallet,chaos-payments)

.PHONY: chaos-payments chaos-explore
chaos-explore: ## random overlapping faults on three regions for 30 minutes; reports in CHAOS_OUT
chaos-payments chaos-explore: devctl build lockstep-chaos
	@bin/devctl run --only kafka -- true
	@bin/lockstep-chaos $(@:chaos-%=%) --out $(CHAOS_OUT) $(CHAOS_ARGS)

.PHONY: chaos-schedules
chaos-schedules: devctl ## the payment service's saved fault schedules, and a mutant that they must find
	@LOCKSTEP_FURTHER_MUTANTS=1 bin/devctl run --only kafka --faketime -- $(GO) test -tags servers -count 1 -timeout 2h -run 'TestSavedSchedules|TestPaymentScenarios' ./chaos/cmd/lockstep-chaos

.PHONY: chaos-production
chaos-production: devctl build lockstep-chaos ## kills, partitions, handover, region loss and the drift sweep on the production topology; reports in CHAOS_OUT
	@bin/devctl run --only kafka -- true
	@bin/lockstep-chaos run --profile production --devctl bin/devctl --out $(CHAOS_OUT) --budget 40m --strict $(CHAOS_ARGS)

.PHONY: chaos-nightly
chaos-nightly: ## chaos-schedules, chaos-dtm, chaos-wallet and chaos-wallet-long, even if one fails; with CHAOS_ARGS, only the last
	@status=0; \
	for set in $(if $(CHAOS_ARGS),,schedules dtm wallet); do $(MAKE) chaos-$$set CHAOS_OUT=$(CHAOS_OUT)/$$set || status=1; done; \
	$(MAKE) chaos-wallet-long || status=1; \
	exit $$status

.PHONY: chaos-wallet
chaos-wallet: devctl build lockstep-chaos ## the wallet's default set, then nine mutants that it must find; reports in CHAOS_OUT
	@bin/devctl run -- bin/lockstep-chaos run --out $(CHAOS_OUT) --budget 11m40s --strict $(CHAOS_ARGS)
	@LOCKSTEP_FURTHER_MUTANTS=1 bin/devctl run -- $(GO) test -tags servers -count 1 -timeout 10m -run 'TestItProvesItself|TestFurtherMutants/look-ends-too-early' ./chaos/cmd/lockstep-chaos

.PHONY: chaos-wallet-long
chaos-wallet-long: devctl build lockstep-chaos ## the wallet's longer scenarios; reports in CHAOS_OUT
	@deploy/dev/previous.sh bin/previous
	@bin/devctl run --faketime -- bin/lockstep-chaos run --nightly --previous bin/previous --out $(CHAOS_OUT) --budget 45m --strict $(CHAOS_ARGS)

JAVA_SCENARIOS ?= P1,P5,N8,M8,O3,O3-forced,O3-unattended-pairs

.PHONY: sidecar-examples chaos-sidecar
sidecar-examples: ## build the sidecar's Spring Boot and TypeScript examples; installs the starter in the local Maven repository
	$(MVN) -f participants/java/pom.xml install -Dmaven.test.skip
	$(MVN) -f participants/java/plan-example/pom.xml package
	cd participants/sidecar/typescript && npm install --no-audit --no-fund --ignore-scripts && npm run build

chaos-sidecar: test-programs sidecar-examples ## the three examples in one transaction, under a handover, a manual and an unattended failover, and the drift sweep; reports in CHAOS_OUT
	@$(TEST_BIN)/lockstep-chaos run --topology participants/sidecar/topology.yaml --scenario O3,O3-forced,O3-unattended,R --out $(CHAOS_OUT) --budget 30m $(CHAOS_ARGS)

.PHONY: chaos-java java-chaos-with-servers
chaos-java: devctl ## the Java example under kills, a partition, handovers, a manual and an unattended failover, and its drift checks; reports in CHAOS_OUT
	@bin/devctl run --only postgres,mariadb -- $(MAKE) --no-print-directory java-chaos-with-servers

java-chaos-with-servers: test-programs
	$(MVN) -f participants/java/pom.xml install -DskipTests
	$(MVN) -f participants/java/example/pom.xml package
	@$(GOTEST) -tags servers,infra -run 'TestDrift|TestARestored' ./chaos/internal/javatest
	@$(TEST_BIN)/lockstep-chaos run --topology participants/java/example/topology.yaml --db "$$LOCKSTEP_TEST_POSTGRES_URL" \
	  --scenario $(JAVA_SCENARIOS) --out $(CHAOS_OUT) --budget 30m --strict $(CHAOS_ARGS)

.PHONY: chaos-recall
chaos-recall: devctl build lockstep-chaos ## the drift sweep with 60 samples per class and a control of 100,000 transactions (about 2 hours); reports in CHAOS_OUT
	@bin/devctl run -- bin/lockstep-chaos run --scenario R --drift-seeds 60 --quiet-control 100000 --out $(CHAOS_OUT) --budget 4h --strict $(CHAOS_ARGS)

.PHONY: chaos-mutants
chaos-mutants: devctl ## the product broken on purpose: each mutant must go red under its checker, correct code green, a disabled fault inconclusive
	@deploy/dev/previous.sh bin/previous
	LOCKSTEP_FURTHER_MUTANTS=1 LOCKSTEP_TEST_PREVIOUS=$(CURDIR)/bin/previous bin/devctl run --faketime -- $(GO) test -tags servers -count 1 -timeout 90m -run 'TestTheSuite|TestItProvesItself|TestFurtherMutants|TestADisabledFaultProvesNothing|TestWhatFindsAMutantIsGreenWithoutIt|TestAUsersOwnParticipant' -v ./chaos/cmd/lockstep-chaos

.PHONY: dtm-programs
dtm-programs: lockstep-chaos dtm-server
	CGO_ENABLED=0 $(GO) build -trimpath -o bin/dtm-wallet ./chaos/cmd/dtm-wallet

.PHONY: chaos-dtm
chaos-dtm: devctl dtm-programs ## the chaos suite against DTM's own servers on its stores; red where it finds something else than docs/reference/dtm-under-test.md says (half an hour)
	@bin/devctl run -- bin/lockstep-chaos dtm --out $(CHAOS_OUT) $(CHAOS_ARGS)

.PHONY: fuzz
fuzz: ## every fuzz target for FUZZTIME each (20s)
	@for pkg in $$($(GO) list ./...); do \
	  for target in $$($(GO) test -list '^Fuzz' "$$pkg" | grep '^Fuzz' || true); do \
	    $(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) "$$pkg"; \
	  done; \
	done

## Measuring

.PHONY: bench-peers
bench-peers: devctl build ## throughput and latency beside DTM on its stores; fails on a missed target (flags: BENCH_ARGS)
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-peers --check $(BENCH_ARGS)

.PHONY: bench-payments
bench-payments: devctl build ## payments on PostgreSQL and MariaDB behind barriers, beside DTM
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-payments --db postgres --check
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-payments --db mysql --check

# The releases that the two-region benchmark compares with. Their programs are built once.
BENCH_BASELINE := 56daffe1
BENCH_BASELINE_DIR := bin/bench-$(BENCH_BASELINE)
BENCH_PREVIOUS := d8093132
BENCH_PREVIOUS_DIR := bin/bench-$(BENCH_PREVIOUS)

$(BENCH_BASELINE_DIR) $(BENCH_PREVIOUS_DIR): bin/bench-%:
	@rm -rf $@.part && mkdir -p $@.part
	@src=$$(mktemp -d); trap 'rm -rf "$$src"' EXIT; git archive $* | tar -x -C "$$src"; \
	$(GO) -C "$$src" build -o "$(CURDIR)/$@.part/" ./coordinator/cmd/lockstep ./participants/cmd/lockstep-participants; \
	$(GO) -C "$$src" build -o "$(CURDIR)/$@.part/credits" ./participants/replicated/example
	@mv $@.part $@

.PHONY: regions-benchmark
regions-benchmark: devctl build
	@$(GO) build -o bin/ ./chaos/cmd/bench-regions-payments ./participants/internal/cmd/fill-payments
	@$(GO) build -o bin/credits ./participants/replicated/example

.PHONY: bench-regions-payments
bench-regions-payments: regions-benchmark $(BENCH_BASELINE_DIR) $(BENCH_PREVIOUS_DIR) ## the payment API in two regions: cost at ordinary load and at the peak, distance, backups, overload and drift detection (flags: BENCH_ARGS)
	@bin/bench-regions-payments --check --baseline $(BENCH_BASELINE_DIR) --previous $(BENCH_PREVIOUS_DIR) $(BENCH_ARGS)

.PHONY: bench-regions
bench-regions: regions-benchmark $(BENCH_PREVIOUS_DIR) ## only its phase with 80 ms between the regions: round trips, cost and replica lag
	@bin/bench-regions-payments --check --only distance --previous $(BENCH_PREVIOUS_DIR) $(BENCH_ARGS)

.PHONY: bench-history
bench-history: regions-benchmark ## handover, failover and drift after a million orders, against ten thousand (flags: BENCH_ARGS)
	@bin/bench-regions-payments --check history $(BENCH_ARGS)

.PHONY: bench-growth
bench-growth: regions-benchmark ## only its rate and failover: large stores against small ones
	@bin/bench-regions-payments --check history --only throughput,failover $(BENCH_ARGS)

SURVIVE_FLAGS = --rows --rate --round-trip --client-wait --long-rows --waiting-sagas --hang-after --verbose --bin --devctl --dir --keep --check --help

.PHONY: bench-failover bench-failover-unattended bench-failover-manual
bench-failover: ## each outage under --survive region, 80 ms apart, at 30 payments a second; flags of history in BENCH_ARGS select bench-failover-manual
bench-failover: $(if $(filter-out $(SURVIVE_FLAGS),$(filter --%,$(subst =, ,$(BENCH_ARGS)))),bench-failover-manual,bench-failover-unattended)

bench-failover-unattended: regions-benchmark
	@bin/devctl run --only kafka -- true
	@bin/bench-regions-payments --check survive $(BENCH_ARGS)

bench-failover-manual: regions-benchmark ## a region of two, 40 ms apart, is killed under load and failed over by hand: time to the first payment, and lost events
	@bin/bench-regions-payments --check history --only failover --large 0 --rtt 40ms $(BENCH_ARGS)

.PHONY: bench-production bench-durable
bench-production: regions-benchmark ## payments on the production topology; BENCH_ARGS=recovery or soak for the other measurements
	@bin/devctl run --only kafka -- true
	@bin/bench-regions-payments --check production $(BENCH_ARGS)

bench-durable: bench-production ## the same: payments with three etcd members in each region

.PHONY: bench-hot
bench-hot: devctl ## every payment goes to one merchant: direct, serial batch, buffered, aggregated, sub-accounts
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-hot --check

.PHONY: bench-drift
bench-drift: ## what finding one altered record costs, in 10^4 and 10^6 rows and 10^8 fingerprints
	@$(GO) run ./coordinator/bench/cmd/bench-drift --check

.PHONY: bench-recon
bench-recon: ## a day's end: 10 million lines of a channel against 10 million payments, beside sort and join
	@mkdir -p bin
	@CGO_ENABLED=0 $(GO) build -o bin/ ./coordinator/bench/cmd/bench-recon
	@bin/bench-recon --check

.PHONY: bench-takeover
bench-takeover: devctl ## time until a killed coordinator's slots are served again; at most 2.5 times the member TTL
	@bin/devctl run -- $(GO) test -tags servers -count 1 -v -run TestThreeCoordinatorsAndThreeMembers ./coordinator/e2e -takeover.max 2.5

.PHONY: bench-xa
bench-xa: devctl build ## what two-phase commit does beside TCC: a slow participant, one that hangs, a killed coordinator
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-xa --db postgres
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-xa --db mysql

.PHONY: bench-payments-growth
bench-payments-growth: devctl build ## the same payments with ten million ledger entries present as with none
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-payments --db postgres --fill 10000000 --check

.PHONY: bench-recovery
bench-recovery: devctl build ## 100,000 open transactions, SIGKILL, restart
	@bin/devctl run -- $(GO) run ./coordinator/bench/cmd/bench-recovery --check


## The servers for development

.PHONY: devctl
devctl:
	@mkdir -p bin
	@CGO_ENABLED=0 $(GO) build -o bin/devctl ./deploy/dev/devctl

.PHONY: up
up: devctl ## start private PostgreSQL, MariaDB, Redis, etcd and Kafka under DIR (.dev)
	@bin/devctl up --dir $(DIR)

.PHONY: down
down: devctl ## stop them and remove what they wrote
	@bin/devctl down --dir $(DIR)

.PHONY: status
status: devctl ## show what runs
	@bin/devctl status --dir $(DIR)

.PHONY: clean
clean: down ## stop the servers, remove bin and the test cache
	rm -rf bin
	$(GO) clean -testcache
