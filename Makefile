# "make help" lists the targets. docs/dev/testing.md describes those that test.

# No target is a file.
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' Makefile)

##@ Build and run

# The compiler's flags are those of the tests, which then reuse this build. For a debugger, use a plain "go build".
build: ## the binary, in bin/
	@[ -e bin/holdfast ] || echo "The first build takes some minutes."
	go build -trimpath -gcflags=all=-dwarf=false -ldflags=-w -o bin/holdfast ./cmd/holdfast

serve: build ## a single member in ./default.holdfast
	bin/holdfast serve

release: ## in dist/: binaries for Linux, macOS and Windows, Linux packages, the files of two images, checksums
	@scripts/release.sh

help: ## this list
	@awk '/^##@ / { print gap substr($$0, 5); gap = "\n" } /^[a-z0-9-]+:.* ## / { print "  " sprintf("%-18s", substr($$1, 1, length($$1) - 1)) substr($$0, index($$0, " ## ") + 4) }' Makefile

##@ What CI runs

test: ## the tests to run before each change; they need only Go
	@scripts/test.sh test

integration: ## the race detector, the browser, proxies, packages, Kubernetes, migrations and the other tests of processes
	@scripts/test.sh integration

lint: ## golangci-lint, which it installs in bin/tools, and the rules for layers and documents
	@scripts/test.sh lint

##@ Longer runs under faults

race: ## the race detector over all packages with goroutines or shared state
	go test -race -timeout=1h $$(scripts/concurrent.sh)

fuzz: ## every fuzz target for FUZZTIME (30s)
	@scripts/fuzz.sh

disk-faults: ## the tests of power cuts and failing disks, CRASH_COUNT (20) times
	@scripts/disk-faults.sh

simulation: ## whole clusters from new seeds, for SIM_MINUTES (10)
	@scripts/simulation.sh

api-simulation: ## locks, leases, permissions and snapshots of whole members under faults, from API_SEEDS (2000) new seeds
	@scripts/api-simulation.sh

chaos: ## CHAOS_KILLS (100) leaders of real clusters killed, within CHAOS_MINUTES (60)
	@scripts/chaos.sh

soak: ## SOAK_KILLS (200) times kill -9 under load
	@scripts/soak.sh

month: ## MONTH_DAYS (34) of MONTH_MEMBERS (1) in virtual time; the last days must be like the first
	go test -count=1 -v -timeout 0 ./internal/testkit/month -args -days=$${MONTH_DAYS:-34} -members=$${MONTH_MEMBERS:-1}

endurance: ## three members under load and faults for ENDURANCE_MINUTES (30), as root; ENDURANCE_WITH="previous etcd"
	@scripts/endurance.sh

archive-damage: ## every kind of damage to ARCHIVE_SEEDS (10) archives, against every state of their ledgers
	CLOCK_SEEDS=40 ARCHIVE_SEEDS=$${ARCHIVE_SEEDS:-10} go test -count=1 -v -timeout 2h -run 'Test(Encrypted)?Archive(Damage|Ledger)|RoundTrip' ./internal/cli/admin

self-healing: ## clusters with --peers: 200 seeds of each story in the simulator, and real processes that are killed at each step
	go test -count=1 -timeout 1h -run 'TestListed|TestMistakes' ./internal/testkit/sim -args -listed-seeds=200 -mistake-seeds=200
	HEALING=full go test -count=1 -v -timeout 1h -run 'TestThreeCommands|TestAllStartOrders' ./test/e2e
	HOLDFAST_SECRET_CHANGES=100 go test -count=1 -run TestDroppedSecretLosesNoRequest ./test/e2e

upgrade: ## a cluster under load from each release in RELEASED to this build, back, and forward again
	@scripts/upgrade.sh

planted-bugs: ## plants each fault of test/faults in a copy of the tree; a test of "make test" must catch it
	@scripts/planted-bugs.sh

##@ Longer runs with other programs

parity: ## PARITY_OPS (100000) random operations on etcd and on Holdfast
	cd test/parity && PARITY_OPS=$${PARITY_OPS:-100000} go test -count=1 -v -timeout 4h -run TestParity ./...

etcd-migration: ## migration from every version of etcd and back: ETCDS ("3.4 3.5 3.6 3.7 3.8"), CUTOVER_KILLS for each (4)
	@scripts/packages.sh etcd-server etcd-client
	cd test/parity && ETCDS="$${ETCDS:-3.4 3.5 3.6 3.7 3.8}" CUTOVER_KILLS="$${CUTOVER_KILLS:-4}" go test -count=1 -v -timeout 4h -run TestEtcds ./...

etcd-e2e: ## etcd's own end-to-end tests against Holdfast: ETCD_TESTS, a regular expression (all, an hour), each for ETCD_SECONDS (300) at most
	@scripts/etcd-e2e.sh

etcd-robustness: ## etcd's robustness checker on three members under faults, as root: ROBUSTNESS_SCENARIOS (200)
	@scripts/etcd-robustness.sh

kube-storage: ## Kubernetes' own storage tests against Holdfast: APISERVERS ("v0.37.4 v0.38.0"), versions of k8s.io/apiserver
	@scripts/kube-storage.sh

apiserver: ## a real kube-apiserver and kubeadm of KUBERNETES_VERSION (v1.37.3), which it builds, as root
	@scripts/apiserver.sh

kube-nospace: ## a real kube-apiserver at the quota and on a full disk, as root
	@scripts/kubernetes.sh
	cd test/kube && KUBE_NOSPACE=1 go test -count=1 -v -timeout 20m -run TestNoSpace .

kube-load: ## KUBE_SECONDS (60) of load from two apiservers; KUBE_PEER=etcd for comparison
	cd test/kube && KUBE_SECONDS=$${KUBE_SECONDS:-60} go test -count=1 -v -timeout 4h ./...

kubelet: ## the images under real kubelets, as root: both of the next two targets
	@scripts/kubelet.sh

kubeadm: ## the recipes for kubeadm, on one node and on three
	@scripts/kubelet.sh stacked follow-1 follow-3

chart: ## the Helm chart: CHART_TESTS, a regular expression (all), CHART_UPGRADES (20), HELM_VERSION (4.2.0)
	@scripts/kubelet.sh chart

systemd: ## the packages and the manual on machines with a real systemd, as root
	@scripts/systemd.sh

patroni: ## a real Patroni with three members, as root
	@scripts/patroni.sh

client-faults: ## client libraries under each fault, beside etcd and a release, as root: MATRIX_SCENES, a regular expression (all)
	@scripts/clients.sh && scripts/kubernetes.sh
	release=$$(scripts/released.sh "$${MATRIX_RELEASE:-e5d433a}") && \
		cd bench && go run . matrix -release "$$release" -scenes "$${MATRIX_SCENES:-}"

proxies: ## watches behind nginx, HAProxy, Caddy and a proxy in Go that are silent for PROXY_SECONDS (300)
	PROXY_SECONDS=$${PROXY_SECONDS:-300} go test -count=1 -v -parallel 8 -timeout 4h ./internal/testkit/reverseproxy

s3: ## the archive with a real S3 server
	@scripts/s3.sh

##@ Measurements

bench: ## Holdfast and etcd side by side: BENCH_ROWS (marks); kube is a Kubernetes control plane
	cd bench && go run . -rows "$${BENCH_ROWS:-marks}"

coverage: ## the statement coverage of the product over test and integration, with that of its processes
	@scripts/coverage.sh

overload: ## a light client at three members, while other clients overload them
	cd bench && CARELESS=full go test -count=1 -v -timeout 1h -run 'TestCarefulClient|TestFloods' .

low-memory: ## a member with 512 MiB under large lists and requests, with its peaks
	MEMORY_LISTS=1 go test -count=1 -v -timeout 1h -run TestSmallMemory ./test/e2e

browse-latency: ## the first page of any level among BROWSE_KEYS (10000000) keys within 100 ms
	BROWSE_KEYS=$${BROWSE_KEYS:-10000000} go test -count=1 -v -timeout 1h -run TestManyKeys ./internal/feature/diagnose/keyspace

console-latency: ## the console in Chromium over CONSOLE_KEYS (10000000) keys and CONSOLE_LEASES (100000) leases, with the times
	CONSOLE_KEYS=$${CONSOLE_KEYS:-10000000} CONSOLE_LEASES=$${CONSOLE_LEASES:-100000} go test -C test/e2e/browser -count=1 -v -timeout 1h -run 'TestTree$$|TestLeasePages'

console-overhead: ## what ten browsers cost other clients, in periods of TABS_SECONDS (5) with and without them
	TABS_SECONDS=$${TABS_SECONDS:-5} go test -count=1 -v -run TestTabs ./test/e2e

# Earlier names, which "make help" does not list.
apisim: api-simulation
browse: browse-latency
careless: overload
console: console-latency
crash: disk-faults
damage: archive-damage
etcd: etcd-e2e
etcds: etcd-migration
faults: planted-bugs
healing: self-healing
kube: kube-load
kubestorage: kube-storage
matrix: client-faults
memory: low-memory
robustness: etcd-robustness
sim: simulation
tabs: console-overhead
