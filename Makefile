# The checks themselves are in .ci/run, so that a developer and the build server run the same.
VERSION ?=
LDFLAGS  = -s -w $(if $(VERSION),-X main.version=$(VERSION))
FUZZTIME ?= 10s
BENCH    ?= .
CHAOS    ?=
COMPARE  ?=
PEERS    ?= -w
SOAK     ?= 8h
VULNDB   ?= https://vuln.go.dev

.PHONY: all build test race lint fuzz bench bench-base compare peers criteria e2e page chaos soak ci vulncheck release image clean

all: lint test build

build:
	CGO_ENABLED=0 go build -trimpath -ldflags '$(LDFLAGS)' -o bin/ ./cmd/...

test:
	FULL=1 go test ./...

race:
	.ci/run race

lint:
	.ci/run format vet staticcheck

fuzz:
	FUZZTIME=$(FUZZTIME) .ci/run fuzz

bench:
	go test -run '^$$' -bench '$(BENCH)' -benchmem ./...

# The way of a message in this commit beside an earlier one: make bench-base BASE=v1.0
bench-base:
	.ci/bench $(BASE)

# brokerd and RabbitMQ, into docs/performance.md
# Some rows, only printed: make compare COMPARE='3 5 confirm tx:quorum confirm:cluster'
compare:
	test/compare/scenarios.sh $(COMPARE)

# brokerd beside RabbitMQ, NATS, Kafka, Pulsar and Artemis, into docs/performance.md and README.md; needs root.
# Some rows and peers, only printed: make peers PEERS=wan BROKERS='brokerd NATS'
peers:
	test/compare/peers.sh $(PEERS)

# The six performance targets; fails if one is missed.
criteria:
	test/compare/criteria.sh

e2e:
	.ci/run e2e e2elong

# Random features and faults on fake time; see test/simulation/doc.go. With SCHEDULE=1, a seed replays.
.PHONY: simulate
simulate:
	$(if $(SCHEDULE),go run ./test/simulation/overlay bin/overlay)
	go test -C test/simulation $(if $(SCHEDULE),-overlay "$(CURDIR)/bin/overlay/overlay.json") -v -timeout 0 \
		-run 'TestSeeds$$' -seeds $(or $(SEEDS),100) $(if $(SCHEDULE),-schedule $(SCHEDULE)) $(SIMULATE)

# How many random small bugs the tests catch: make mutants SEED=7 MUTANTS='-n 20 -match ^store/'
.PHONY: mutants
mutants:
	go run ./test/mutants -seed $(or $(SEED),$(shell date +%s)) $(MUTANTS)

# Random programs on brokerd and on RabbitMQ: make differential SEEDS=500, or SEEDS=1 SEED=17
.PHONY: differential
differential:
	DIFFER="-run TestDifferential -seeds $(or $(SEEDS),100) -loads $(or $(SEEDS),100) -tools $(or $(SEEDS),100) -seed $(or $(SEED),$(shell date +%s)000)" .ci/run differential

# Only those with backlogs, bursts and timeouts: make loads SEEDS=300, or SEEDS=1 SEED=17
.PHONY: loads
loads:
	DIFFER="-run TestDifferential$$/load -loads $(or $(SEEDS),100) -seed $(or $(SEED),$(shell date +%s)000) -brokerd=$(BROKERD)" .ci/run differential

# The same faults on three nodes of each broker: make baddays DAYS=28, or DAYS=1 DAY=17
.PHONY: baddays
baddays:
	DIFFER="-days $(or $(DAYS),28) -day $(or $(DAY),$(shell date +%s))" .ci/run baddays

# Random programs on a release, and across its upgrade to this code; see test/differential/doc.go.
.PHONY: oracle
oracle:
	go test -C test/differential -count=1 -timeout 0 -tags e2e -run TestOracle -from '$(FROM)' -seeds $(or $(SEEDS),200) -seed $(or $(SEED),1) $(ORACLE)

# The chart on a real API server, with an upgrade from the commit FROM; the contract of RabbitMQ's
# operators; and a backup of 2 GB to object storage. CI runs a short form.
.PHONY: kubernetes
kubernetes: build
	deploy/kubernetes/check.sh bin $(or $(FROM),3d93eed2)

# Applications during routine operations, on brokerd and on RabbitMQ; see test/staging/README.md.
.PHONY: staging
staging: build
	test/staging/run $(STAGING)

page:
	.ci/run page

# make chaos CHAOS='-duration 2h -seed 7'
chaos:
	CHAOS="$(CHAOS)" .ci/run chaos

# A mixed load with restarts, for hours: does a cluster need more and more?
soak:
	SOAK=$(SOAK) CI_LIMIT=0 .ci/run soak

ci:
	.ci/run

# Known vulnerabilities that the programs can reach, in Go and in the dependencies. It needs the
# network, so it is no part of .ci/run.
vulncheck:
	@curl -fsS --max-time 30 -o /dev/null '$(VULNDB)/index/db.json' || \
		{ echo 'NOT CHECKED: cannot reach the vulnerability database at $(VULNDB); VULNDB names another copy' >&2; exit 1; }
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -db '$(VULNDB)' ./cmd/...

# Packages, archives for all systems, checksums and lists of what is in them, into dist/.
release:
	VERSION="$(VERSION)" deploy/package/release.sh

# The image that takes the place of rabbitmq:*-management, of a release for this machine's processor.
# "docker build ." makes it from any source.
image: export ARCHES = $(shell go env GOARCH)
image: export SYSTEMS =
image: release
	docker build --build-arg TARGETARCH=$(ARCHES) -f deploy/rabbitmq/Dockerfile -t brokerd-rabbitmq .

clean:
	rm -rf bin dist
