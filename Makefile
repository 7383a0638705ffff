# "make help" lists the targets. docs/dev/testing.md describes those that test.

long_suites := $(shell scripts/suites.sh names)
gates := $(shell scripts/suites.sh gates)

# No target is a file.
targets := $(long_suites) $(gates) $(shell sed -n 's/^\([a-z0-9-]*\):.*/\1/p' Makefile scripts/earlier-names.mk)
.PHONY: $(targets)

##@ Build and run

# The compiler's flags are those of the tests, which then reuse this build. For a debugger, use a plain "go build".
build: ## the binary, in bin/
	@[ -e bin/holdfast ] || echo "The first build takes some minutes."
	go build -trimpath -gcflags=all=-dwarf=false -ldflags=-w -o bin/holdfast ./cmd/holdfast

serve: build ## a single member in ./default.holdfast
	bin/holdfast serve

release: ## in dist/: binaries for Linux, macOS and Windows, Linux packages, the files of two images, the manual, licences, checksums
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

##@ Longer runs

suites: $(SUITES) ## lists the gates and their long suites; SUITES="soak chaos" runs these, and so does "make soak chaos"
	@$(if $(SUITES),,scripts/suites.sh)

# A wrong name must be refused before the other suites have run for hours.
ifneq ($(filter suites,$(MAKECMDGOALS)),)
$(foreach name,$(filter-out $(targets),$(SUITES)) $(filter $(gates),$(SUITES)),$(error There is no suite $(name). "make suites" lists them))
endif

release-check: ## every long suite at its smallest size, as root; a second run resumes the first
	@scripts/release-check.sh

bench: ## Holdfast and etcd side by side

performance: ## write the tables of docs/performance.md from the last runs of hardware and bench
	@go run -C bench ./performance

coverage: ## the statement coverage of the product over test and integration, with that of its processes
	@scripts/coverage.sh

$(long_suites):
	@scripts/suites.sh note $@ began
	@scripts/$@.sh
	@scripts/suites.sh note $@ passed

$(gates):
	@env GATE=$@ scripts/release-check.sh

include scripts/earlier-names.mk
