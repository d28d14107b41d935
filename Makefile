# Run "make help" to list the targets. "make demo" and "make test" need root on Debian or Ubuntu, and install missing packages.
# "make test-unit" needs no root and installs nothing. HAMGR_LAB_MIRROR=URL selects the Debian mirror for test hosts.
GO      ?= go
TAGS    := libvirt_dlopen
KEEP    ?= 0
HOSTS   ?= container
OUT     := out
SOURCES := cmd hamgr internal qmp storage bufferqdisc detector test
SEEDS   ?= 100000
NODES   ?= 3
FOR     ?= 30m
INSTALL := BIN=$(OUT)/bin sh test/lab/internal/apt/install.sh
# -trimpath: all clones share what Go has built.
export GOFLAGS := $(GOFLAGS) -trimpath -tags=$(TAGS)

.DEFAULT_GOAL := help

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-16s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: deps ## build out/bin/hamgr
	$(GO) build -o $(OUT)/bin/hamgr ./cmd/hamgr

VERSION ?= 0.1.$(shell git rev-list --count HEAD 2>/dev/null || echo 0)
NFPM    := github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
GOTESTSUM := gotest.tools/gotestsum@v1.13.0

RELEASE := -trimpath -ldflags "-s -w -X main.release=$(VERSION)"

# The default version counts the commits, so a shallow clone would build one that is older than every release.
full-history:
	@test "$(origin VERSION)" != file || test "$$(git rev-parse --is-shallow-repository 2>/dev/null)" != true || \
	  { echo 'this clone is shallow, so the version would be wrong; run "git fetch --unshallow", or set VERSION'; exit 1; }

package-host: full-history deps ## build only the packages for hosts
	@rm -rf $(OUT)/package && mkdir -p $(OUT)/package/man
	$(GO) build $(RELEASE) -o $(OUT)/package/hamgr ./cmd/hamgr
	@$(OUT)/package/hamgr manual $(OUT)/package/man && gzip -9n $(OUT)/package/man/*
	@gzip -9nc docs/reference/hamgr.yaml.5 > $(OUT)/package/hamgr.yaml.5.gz
	@for shell in bash zsh fish; do $(OUT)/package/hamgr completion $$shell > $(OUT)/package/hamgr.$$shell || exit 1; done
	@glibc=$$(objdump -T $(OUT)/package/hamgr | sed -n 's/.*GLIBC_\([0-9][0-9.]*\).*/\1/p' | sort -V | tail -n 1); \
	test -n "$$glibc" || { echo "objdump found no version of glibc in $(OUT)/package/hamgr"; exit 1; }; \
	for kind in deb rpm; do GLIBC=$$glibc VERSION=$(VERSION) GOFLAGS= $(GO) run $(NFPM) package -f cmd/hamgr/package/nfpm.yaml -p $$kind -t $(OUT) || exit 1; done

package: package-host ## build the .deb and .rpm packages in out/ (VERSION=1.2.3)
	CGO_ENABLED=0 $(GO) build $(RELEASE) -o $(OUT)/package/ ./cmd/hamgr-client ./cmd/hamgr-dhcp ./cmd/hamgr-nat
	@for c in hamgr-client hamgr-dhcp hamgr-nat; do \
	  for shell in bash zsh fish; do $(OUT)/package/$$c completion $$shell > $(OUT)/package/$$c.$$shell || exit 1; done; done
	@for c in hamgr-client hamgr-functions; do \
	  for kind in deb rpm; do VERSION=$(VERSION) GOFLAGS= $(GO) run $(NFPM) package -f cmd/$$c/package/nfpm.yaml -p $$kind -t $(OUT) || exit 1; done; done
	@for arch in amd64 arm64; do \
	  CGO_ENABLED=0 GOARCH=$$arch $(GO) build $(RELEASE) -o $(OUT)/package/hamgr-witness ./cmd/hamgr-witness || exit 1; \
	  for kind in deb rpm; do VERSION=$(VERSION) ARCH=$$arch GOFLAGS= $(GO) run $(NFPM) package -f cmd/hamgr-witness/package/nfpm.yaml -p $$kind -t $(OUT) || exit 1; done; done

client: full-history ## build hamgr-client for Linux, macOS and Windows in out/ (VERSION=1.2.3)
	@for t in linux-amd64 linux-arm64 darwin-arm64 windows-amd64.exe; do to=$${t%.exe}; echo $(OUT)/hamgr-client-$$t; \
	  CGO_ENABLED=0 GOOS=$${to%-*} GOARCH=$${to#*-} $(GO) build $(RELEASE) -o $(OUT)/hamgr-client-$$t ./cmd/hamgr-client || exit 1; done

demo: HOSTS = stock
demo: lab-deps ## show a guest surviving a host failure (KEEP=1 leaves the hosts running; HOSTS=uml or kvm; GUEST=debian; ACCEL=kvm)
	@$(GO) build -o $(OUT)/bin/ ./test/demo ./test/lab/cmd/lab
	@HAMGR_TEST_ACCEL="$(ACCEL)" $(OUT)/bin/demo -hosts $(HOSTS) -guest "$(GUEST)" $(if $(filter 1,$(KEEP)),-keep)

demo-scale: lab-deps ## show a firewall being replaced under load; results go to out/demo-scale (KEEP=1)
	@$(GO) build -o $(OUT)/bin/ ./test/demo ./test/lab/cmd/lab
	@HAMGR_TEST_ACCEL="$(ACCEL)" $(OUT)/bin/demo -scale -out $(OUT)/demo-scale $(if $(filter 1,$(KEEP)),-keep)

lab: deps ## build out/bin/lab, which starts test hosts for experiments
	@$(GO) build -o $(OUT)/bin/ ./test/lab/cmd/lab
	@$(OUT)/bin/lab --help

bench: lab-deps ## run the benchmarks; results go to out/bench (ONLY=overhead,large; ACCEL=kvm; ARGS=flags)
	@$(GO) build -o $(OUT)/bin/bench ./test/bench
	@HAMGR_TEST_ACCEL="$(ACCEL)" $(OUT)/bin/bench -only "$(ONLY)" $(ARGS)

sim: ## run the failure simulator; results go to out/sim (SEEDS=n SEED=first; SEEDS=1 prints every step)
	@$(GO) build -o $(OUT)/bin/sim ./test/sim/campaign
	@$(OUT)/bin/sim -seeds $(SEEDS) $(if $(SEED),-seed $(SEED)) -out $(OUT)/sim

chaos: HOSTS = stock
chaos: lab-deps ## inject random faults and check the invariants; results go to out/chaos (RUNS=n SEED=s HOSTS=stock NODES=3 GUESTS=3 FAULTS=a,b SETUP=restart,unmigratable,full,witness,distant FAILURES=n ARGS=flags; TWINS=0 omits the unprotected twins; SMALL=1 uses disks that can fill up; LARGE=1 uses a large guest)
	@$(GO) build -o $(OUT)/bin/chaos ./test/chaos
	@$(OUT)/bin/chaos -runs $(or $(RUNS),20) $(if $(SEED),-seed $(SEED)) -hosts $(HOSTS) -nodes $(NODES) -guests $(or $(GUESTS),0) -faults "$(FAULTS)" -failures $(or $(FAILURES),5) $(if $(SETUP),-setup $(SETUP)) $(if $(filter 1,$(SMALL)),-small) $(if $(filter 1,$(LARGE)),-large) $(if $(filter 0,$(TWINS)),-twins=false) $(ARGS)

lifecycle: lab-deps ## run the manual's procedures in random order on one cluster; results go to out/lifecycle (SEED=n STEPS=60 GUESTS=2 REPLAY=steps ARGS=flags; LARGE=1 uses a large guest)
	@$(GO) build -o $(OUT)/bin/lifecycle ./test/lifecycle
	@$(OUT)/bin/lifecycle $(if $(SEED),-seed $(SEED)) -steps $(or $(STEPS),60) -guests $(or $(GUESTS),$(if $(filter 1,$(LARGE)),1,2)) -replay "$(REPLAY)" $(if $(filter 1,$(LARGE)),-large) $(ARGS)

# Some jobs run make, which must not inherit the variables of this command line.
soak: test-deps ## run the slow and randomized tests, the stalest first; logs go to out/soak (FOR=30m ONLY=regexp ARGS=flags; ONCE=1 runs each job once per commit)
	@$(GO) build -o $(OUT)/bin/soak ./test/soak
	@env -u MAKEFLAGS -u ONLY -u ARGS $(OUT)/bin/soak -for $(FOR) -only '$(value ONLY)' $(if $(filter 1,$(ONCE)),-once) $(ARGS)

release-check: test-deps ## run the soak jobs that a release must pass, or continue with them; takes hours (ONLY=regexp SINCE=commit ARGS=flags)
	@$(GO) build -o $(OUT)/bin/soak ./test/soak
	@env -u MAKEFLAGS -u ONLY -u ARGS $(OUT)/bin/soak -release -only '$(value ONLY)' -since '$(SINCE)' $(ARGS)

mutate: deps ## break changed lines, and list what the tests miss (SINCE=commit ONLY=paths FOR=30m RUN=tests SLOW=tests MATCH=regexp SEED=n COUNT=30)
	@$(GO) build -o $(OUT)/bin/mutate ./test/mutate
	@$(OUT)/bin/mutate -for $(FOR) $(if $(SINCE),-since $(SINCE)) $(if $(SEED),-seed $(SEED)) $(if $(COUNT),-count $(COUNT)) -run '$(value RUN)' -slow '$(value SLOW)' -match '$(value MATCH)' $(ONLY)

test-install: lab-deps ## test installation, upgrade and removal with Ansible; results go to out/install (FROM=commit to upgrade from)
	@$(INSTALL) ansible
	@python3 -B ansible/tests/test_results.py
	@$(MAKE) package VERSION=0.1.2
	@$(GO) build -o $(OUT)/bin/install ./test/install
	@$(OUT)/bin/install -new $(OUT)/hamgr_0.1.2_amd64.deb -witness $(OUT)/hamgr-witness_0.1.2_amd64.deb
	@$(OUT)/bin/install $(if $(FROM),-old $(FROM)) -new $(OUT)/hamgr_0.1.2_amd64.deb

test-reboot: lab-deps ## test a rolling reboot of three hosts with six guests; results go to out/reboot
	@$(MAKE) package-host VERSION=0.1.2
	@$(GO) build -o $(OUT)/bin/install ./test/install
	@$(OUT)/bin/install -reboot -out $(OUT)/reboot -new $(OUT)/hamgr_0.1.2_amd64.deb
	@$(OUT)/bin/install -failback -out $(OUT)/reboot/failback

test-walkthrough: lab-deps ## run the commands of docs/walkthrough.md on empty hosts; results go to out/walkthrough
	@$(MAKE) package-host VERSION=0.1.2
	@$(GO) build -o $(OUT)/bin/ ./test/internal/walkthrough
	@$(OUT)/bin/walkthrough -package $(OUT)/hamgr_0.1.2_amd64.deb

test-versions: lab-deps ## test on each supported Debian release; results go to out/versions (ONLY=13)
	@$(MAKE) package-host VERSION=0.1.2
	@$(GO) build -o $(OUT)/bin/install ./test/install
	@$(OUT)/bin/install -platforms -out $(OUT)/versions -new $(OUT)/hamgr_0.1.2_amd64.deb -only "$(ONLY)"

# -count=1: Go remembers results by what a test's own process reads, and the end-to-end tests
# build the hamgr that they test by another. The first packages take longest, and much of that is waiting: so three run at once.
# LIMIT ends a package that hangs, and is far more than any needs, also on a busy machine: tests limit their own waits.
LIMIT := 45m
# vet reads a cgo package's sources in the clone that has built it first, which may be gone. This flag has each clone build its own.
OWN_CGO := '-gcflags=./test/faultfs=-D=$(CURDIR)'
test: test-deps ## run all deterministic tests, including failovers on test hosts
	@test -z "$$(gofmt -l $(SOURCES))" || { gofmt -l $(SOURCES); echo "run gofmt -w on them"; exit 1; }
	$(GO) vet -tags=$(TAGS),soak $(OWN_CGO) ./...
	@$(GO) build -o $(OUT)/bin/ ./test/lab/cmd/lab && $(OUT)/bin/lab prepare
	@PATH="$$PATH:$(CURDIR)/$(OUT)/bin" $(GO) run $(GOTESTSUM) --format pkgname --hide-summary skipped --jsonfile $(OUT)/test.json \
	  --raw-command -- $(GO) test -json -vet=off -count=1 -p 3 -timeout $(LIMIT) ./test/testbed ./test/surface ./test/scale \
	  ./storage ./qmp/colo ./test/commit/rig ./...; status=$$?; \
	echo "slowest:"; $(GO) run $(GOTESTSUM) tool slowest --num 10 --jsonfile $(OUT)/test.json; \
	test $$status = 0 || $(GO) run ./test/hung $(OUT)/test.json; exit $$status
	@$(GO) run ./test/skips < $(OUT)/test.json

# -short skips the tests that need test hosts or a browser, and those that need root skip themselves. The tools under
# test/ are left to "make test".
test-unit: ## run the unit tests; needs no root and installs nothing
	@command -v gcc >/dev/null && test -e /usr/include/libvirt/libvirt.h || \
	  { echo 'make test-unit needs gcc, pkg-config and libvirt-dev; install them, or run "make deps" as root'; exit 1; }
	$(GO) test -short -vet=off $(patsubst %,./%/...,$(filter-out test,$(SOURCES)))

reference: ## regenerate docs/reference and the samples in docs/status.md, and the results in docs/tested.md
	$(GO) run ./test/surface -reference
	$(GO) run ./test/soak -page
	$(GO) test ./cmd/internal/command/status -count=1 -run TestSamplesAreCurrent -update

# The linter ignores code that is older than BASELINE, the first release. A shallow clone fetches that commit.
# The newest release is named in test/internal/release.
BASELINE := 5c5411b5827c1df3de019bbddb950dca851924b4
LINTER   := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.16.0
PURE     := ./hamgr/core ./hamgr/agent/jobs ./hamgr/agent/protocol ./detector/judge ./detector/lease ./storage/wire

lint: deps ## lint code changed since the baseline release, and run the race detector
	@new=--new-from-rev=$(BASELINE); \
	git cat-file -e $(BASELINE)^{commit} 2>/dev/null || git fetch -q --depth=1 origin $(BASELINE) || \
	  { echo "this clone lacks the released commit: all findings are shown, and none counts"; new=--issues-exit-code=0; }; \
	GOFLAGS= $(GO) run $(LINTER) run $$new ./...
	$(GO) test -race -timeout $(LIMIT) $(PURE)

deps: ## install the build dependencies (gcc, pkg-config, libvirt-dev)
	@$(INSTALL) build

lab-deps:
	@$(INSTALL) build lab

test-deps:
	@$(INSTALL) build lab test

clean: ## remove out/
	rm -rf $(OUT)

.PHONY: help build full-history package package-host client demo demo-scale lab bench sim chaos lifecycle soak release-check mutate test test-unit reference test-install test-reboot test-walkthrough test-versions lint deps lab-deps test-deps clean
