# Two commands matter: make demo, make test. Both need root on Debian, and Go.
# make test is for every change; make soak for the night.
GO      ?= go
TAGS    := libvirt_dlopen
KEEP    ?= 0
HOSTS   ?= container
OUT     := out
SOURCES := cmd hamgr internal qmp storage bufferqdisc detector test
SEEDS   ?= 100000
NODES   ?= 3
FOR     ?= 30m
# -trimpath: all clones share what Go has built.
export GOFLAGS := $(GOFLAGS) -trimpath -tags=$(TAGS)

.DEFAULT_GOAL := help

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## /{printf "  make %-10s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

build: deps ## out/bin/hamgr
	$(GO) build -o $(OUT)/bin/hamgr ./cmd/hamgr

VERSION ?= 0.1.$(shell git rev-list --count HEAD 2>/dev/null || echo 0)
NFPM    := github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.46.3
GOTESTSUM := gotest.tools/gotestsum@v1.13.0

RELEASE := -trimpath -ldflags "-s -w -X main.release=$(VERSION)"

package: deps ## out/hamgr_VERSION_amd64.deb and hamgr-VERSION.x86_64.rpm, the same of hamgr-client and hamgr-functions, and of hamgr-witness also for arm64 (VERSION=1.2.3)
	@rm -rf $(OUT)/package && mkdir -p $(OUT)/package/man
	$(GO) build $(RELEASE) -o $(OUT)/package/hamgr ./cmd/hamgr
	CGO_ENABLED=0 $(GO) build $(RELEASE) -o $(OUT)/package/ ./cmd/hamgr-client ./cmd/hamgr-dhcp ./cmd/hamgr-nat
	@$(OUT)/package/hamgr manual $(OUT)/package/man && gzip -9n $(OUT)/package/man/*
	@gzip -9nc docs/reference/hamgr.yaml.5 > $(OUT)/package/hamgr.yaml.5.gz
	@for c in hamgr hamgr-client hamgr-dhcp hamgr-nat; do \
	  for shell in bash zsh fish; do $(OUT)/package/$$c completion $$shell > $(OUT)/package/$$c.$$shell || exit 1; done; done
	@for c in hamgr hamgr-client hamgr-functions; do \
	  for kind in deb rpm; do VERSION=$(VERSION) GOFLAGS= $(GO) run $(NFPM) package -f cmd/$$c/package/nfpm.yaml -p $$kind -t $(OUT) || exit 1; done; done
	@for arch in amd64 arm64; do \
	  CGO_ENABLED=0 GOARCH=$$arch $(GO) build $(RELEASE) -o $(OUT)/package/hamgr-witness ./cmd/hamgr-witness || exit 1; \
	  for kind in deb rpm; do VERSION=$(VERSION) ARCH=$$arch GOFLAGS= $(GO) run $(NFPM) package -f cmd/hamgr-witness/package/nfpm.yaml -p $$kind -t $(OUT) || exit 1; done; done

client: ## out/hamgr-client-SYSTEM: hamgr's commands for other machines, Linux, macOS and Windows (VERSION=1.2.3)
	@for t in linux-amd64 linux-arm64 darwin-arm64 windows-amd64.exe; do to=$${t%.exe}; echo $(OUT)/hamgr-client-$$t; \
	  CGO_ENABLED=0 GOOS=$${to%-*} GOARCH=$${to#*-} $(GO) build $(RELEASE) -o $(OUT)/hamgr-client-$$t ./cmd/hamgr-client || exit 1; done

demo: HOSTS = stock
demo: deps ## the main job: a protected VM outlives its host (KEEP=1 leaves it running, HOSTS=uml gives each host a kernel of its own, HOSTS=kvm real KVM, which takes a while, GUEST=debian takes an ordinary Debian from virt-install)
	@$(GO) build -o $(OUT)/bin/ ./test/demo ./test/lab/cmd/lab
	@$(OUT)/bin/demo -hosts $(HOSTS) -guest "$(GUEST)" $(if $(filter 1,$(KEEP)),-keep)

demo-scale: deps ## a firewall VM is replaced by its copy while clients talk through it, into out/demo-scale (KEEP=1 as for demo)
	@$(GO) build -o $(OUT)/bin/ ./test/demo ./test/lab/cmd/lab
	@$(OUT)/bin/demo -scale -out $(OUT)/demo-scale $(if $(filter 1,$(KEEP)),-keep)

lab: deps ## out/bin/lab: hosts to try things on, as many as you like
	@$(GO) build -o $(OUT)/bin/ ./test/lab/cmd/lab
	@$(OUT)/bin/lab --help

bench: deps ## the figures that hamgr promises, from real runs, into out/bench (ONLY=failover: one section)
	@$(GO) build -o $(OUT)/bin/bench ./test/bench
	@$(OUT)/bin/bench -only "$(ONLY)"

sim: ## hamgr's decisions in simulated failures: SEEDS=n from SEED=first on, into out/sim (SEEDS=1 tells the story of one)
	@$(GO) build -o $(OUT)/bin/sim ./test/sim/campaign
	@$(OUT)/bin/sim -seeds $(SEEDS) $(if $(SEED),-seed $(SEED)) -out $(OUT)/sim

chaos: HOSTS = stock
chaos: deps ## hosts, processes and networks fail at random, and every promise is checked: RUNS=n SEED=s HOSTS=stock NODES=3 GUESTS=3 FAULTS=a,b FAILURES=n SMALL=1 (disks can be full), into out/chaos
	@$(GO) build -o $(OUT)/bin/chaos ./test/chaos
	@$(OUT)/bin/chaos -runs $(or $(RUNS),20) $(if $(SEED),-seed $(SEED)) -hosts $(HOSTS) -nodes $(NODES) -guests $(or $(GUESTS),0) -faults "$(FAULTS)" -failures $(or $(FAILURES),5) $(if $(filter 1,$(SMALL)),-small)

soak: deps ## all that needs minutes, real time or luck, for as long as you say: FOR=30m (ONLY=regexp: some of it), into out/soak
	@$(GO) build -o $(OUT)/bin/soak ./test/soak
	@$(OUT)/bin/soak -for $(FOR) -only "$(ONLY)"

test-install: deps ## packages and Ansible on stock hosts: install, upgrade the first release (FROM=commit: another one), add and remove a host, uninstall, two hosts and a witness; into out/install
	@command -v ansible-playbook ssh-keygen >/dev/null || { echo "installing ansible-core"; apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q -o DPkg::Lock::Timeout=600 install -y --no-install-recommends ansible-core openssh-client; }
	@$(MAKE) package VERSION=0.1.2
	@$(GO) build -o $(OUT)/bin/install ./test/install
	@$(OUT)/bin/install -new $(OUT)/hamgr_0.1.2_amd64.deb -witness $(OUT)/hamgr-witness_0.1.2_amd64.deb
	@$(OUT)/bin/install $(if $(FROM),-old $(FROM)) -new $(OUT)/hamgr_0.1.2_amd64.deb

test-reboot: deps ## before a release: hamgr_guests, and hamgr.hamgr.reboot on three hosts with six guests under load; into out/reboot
	@$(MAKE) package VERSION=0.1.2
	@$(GO) build -o $(OUT)/bin/install ./test/install
	@$(OUT)/bin/install -reboot -out $(OUT)/reboot -new $(OUT)/hamgr_0.1.2_amd64.deb

test-versions: deps ## before a release: install, protect and fail over on Debian 12, 13, its backports and testing, and upgrade QEMU and libvirt (ONLY=13: one target), into out/versions
	@$(MAKE) package VERSION=0.1.2
	@$(GO) build -o $(OUT)/bin/versions ./test/versions
	@$(OUT)/bin/versions -package $(OUT)/hamgr_0.1.2_amd64.deb -only "$(ONLY)"

# -count=1: Go remembers results by what a test's own process reads, and the end-to-end tests
# build the hamgr that they test by another. The first packages take longest, and much of that is waiting: so three run at once.
# LIMIT ends a package that hangs, and is far more than any needs, also on a busy machine: tests limit their own waits.
# promtool comes out of its package, as the package would start a server.
LIMIT := 30m
test: deps ## all quick tests, and the main promises on real hosts
	@test -z "$$(gofmt -l $(SOURCES))" || { gofmt -l $(SOURCES); echo "run gofmt -w on them"; exit 1; }
	$(GO) vet -tags=$(TAGS),soak ./...
	@command -v nft >/dev/null || { echo "installing nftables"; apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q -o DPkg::Lock::Timeout=600 install -y --no-install-recommends nftables; }
	@command -v promtool >/dev/null || test -x $(OUT)/bin/promtool || { echo "fetching promtool"; mkdir -p $(OUT)/bin && cd $(OUT)/bin && \
	  apt-get -q update && apt-get -q -o APT::Sandbox::User=root download prometheus && dpkg-deb --fsys-tarfile prometheus_*.deb | tar -xO ./usr/bin/promtool > promtool.new && \
	  chmod +x promtool.new && mv promtool.new promtool && rm prometheus_*.deb; }
	@command -v chromium-headless-shell >/dev/null || command -v chromium >/dev/null || \
	  { echo "installing chromium"; apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q -o DPkg::Lock::Timeout=600 install -y --no-install-recommends chromium-headless-shell; }
	@$(GO) build -o $(OUT)/bin/ ./test/lab/cmd/lab && $(OUT)/bin/lab prepare
	@PATH="$$PATH:$(CURDIR)/$(OUT)/bin" $(GO) run $(GOTESTSUM) --format pkgname --hide-summary skipped --jsonfile $(OUT)/test.json \
	  --raw-command -- $(GO) test -json -vet=off -count=1 -p 3 -timeout $(LIMIT) ./test/testbed ./...; status=$$?; \
	echo "slowest:"; $(GO) run $(GOTESTSUM) tool slowest --num 10 --jsonfile $(OUT)/test.json; \
	test $$status = 0 || $(GO) run ./test/hung $(OUT)/test.json; exit $$status

# RELEASED is the commit of the last release. A shallow clone lacks it, and asks for it; where nobody has it, what is found in
# old files is shown and counts for nothing.
RELEASED := 5c5411b5827c1df3de019bbddb950dca851924b4
LINTER   := github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
PURE     := ./hamgr/core ./hamgr/agent/protocol ./detector/judge ./detector/lease ./storage/wire

lint: deps ## what linters find in lines that are new since the last release, and races in packages that need no hosts
	@new=--new-from-rev=$(RELEASED); \
	git cat-file -e $(RELEASED)^{commit} 2>/dev/null || git fetch -q --depth=1 origin $(RELEASED) || \
	  { echo "this clone lacks the released commit: all findings are shown, and none counts"; new=--issues-exit-code=0; }; \
	GOFLAGS= $(GO) run $(LINTER) run $$new ./...
	$(GO) test -race $(PURE)

deps: ## what this machine needs to build: a C compiler for libvirt's binding
	@command -v gcc >/dev/null && command -v pkg-config >/dev/null && test -e /usr/include/libvirt/libvirt.h || \
	  { echo "installing gcc, pkg-config, libvirt-dev"; apt-get -q update && DEBIAN_FRONTEND=noninteractive apt-get -q -o DPkg::Lock::Timeout=600 install -y --no-install-recommends gcc libc6-dev pkg-config libvirt-dev; }

clean: ## remove what was built and written here
	rm -rf $(OUT)

.PHONY: help build package client demo demo-scale lab bench sim chaos soak test test-install test-reboot test-versions lint deps clean
