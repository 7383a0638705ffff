#!/usr/bin/env bash
# Runs the tests, for "make test", "make integration", "make lint" and CI. Each argument is one of
# these commands, or one of their stages:
#
#   test         unit
#   integration  slow parity processes browser race kube bench migration packaging
#   lint
#
# A test belongs to "make integration" if its name ends in Integration, if test/slow.txt lists it, or if a
# stage of that command has its whole package.
# All stages run, even after one has failed. No test gets a second run.
# If CI is set, a skipped test fails its stage, unless test/allowed-skips.txt allows it.
set -uo pipefail
cd "$(dirname "$0")/.." || exit

# With -trimpath, the tests share the build cache with "make build" and with other checkouts.
# The linters include go vet, so go test need not repeat it. The linker drops the debug information of
# tests, so the compiler need not write it. Stack traces keep their files and lines.
export GOFLAGS="${GOFLAGS:-} -trimpath -vet=off -gcflags=all=-dwarf=false"

# Package launch finds this binary by itself. The modules that do not use that package are told.
binary=${HOLDFAST_BINARY:-$PWD/bin/test/holdfast}
marked='Integration$'
proxies=./internal/testkit/reverseproxy
browser=test/e2e/browser
lint=./internal/testkit/lint
unit_packages=(etcd-server etcd-client)
cores=$(getconf _NPROCESSORS_ONLN)

# The stages unit and slow share the packages in split. One runs the tests of this pattern there, and the other skips
# them. So each test runs exactly once.
mapfile -t split < <(awk '/^\./ && NF > 1 && !seen[$1]++ { print $1 }' test/slow.txt)
quick_tests="^($(awk '/^\./ { for (i = 2; i <= NF; i++) print $i }' test/slow.txt | paste -sd '|'))\$"

# slow_packages lists the directories of the packages whose tests are all slow. The longest come first.
slow_packages() {
	awk '/^\./ && NF == 1' test/slow.txt | xargs go list -e ./test/e2e | sed 's/^holdfast/./'
}

# go_test_both tests the packages in split with a flag and its pattern, and at the same time the given packages. Most
# parallel tests only wait.
go_test_both() {
	local flag=$1 pattern=$2
	shift 2
	{
		packages_at_once=1 go_test . -parallel 8 "$flag" "$pattern" "${split[@]}" >&3 |
			packages_at_once=$cores go_test . -parallel 8 -skip "$marked" "$@"
	} 3>&1
}

stage_unit() {
	need "${unit_packages[@]}"
	# shellcheck disable=SC2046 # one argument for each package
	go_test_both -run "$quick_tests" $(packages_except "$proxies" "$lint" "${split[@]}" $(slow_packages))
}

stage_slow() {
	need "${unit_packages[@]}" python3-etcd3
	GOBIN=$PWD/bin/h2spec go install -C test/h2spec -buildvcs=false -ldflags='-s -w' tool
	PATH=$PWD/bin/h2spec:$PATH
	# shellcheck disable=SC2046 # one argument for each package
	go_test_both -skip "$marked|$quick_tests" $(slow_packages)
}

stage_parity() {
	need etcd-server etcd-client
	# The binary is built already. The tests embed etcd, which other stages compile with cgo, so they reuse that work.
	unset CGO_ENABLED
	HOLDFAST_BINARY=$binary go_test test/parity -parallel 8 -skip "$marked" ./...
}

stage_processes() {
	need etcd-server etcd-client python3-etcd3 curl git iproute2 nftables openssl nginx-light haproxy caddy \
		python3-etcd3gw python3-etcd patroni \
		e2fsprogs xfsprogs btrfs-progs
	scripts/clients.sh || [ -z "${CI:-}" ]
	local package found=() code=0
	# Only the packages that have such a test are linked.
	for package in $(packages_except "$proxies" "$lint"); do
		if grep -qsE '^func (Test|Fuzz|Example)\w*Integration\(' "$package"/*_test.go; then
			found+=("$package")
		fi
	done
	go_test . -run "$marked" ./test/e2e "${found[@]}" || code=$?
	go_test . "$proxies"
	return "$code"
}

stage_browser() {
	need chromium libnss3-tools openssl
	go_test "$browser" .
}

# The other stages run the same tests at full length, and "make race" does so with the race detector.
# The machine has a single caller, and its tests take minutes here.
stage_race() {
	if ! command -v "${CC:-gcc}" >/dev/null; then
		printf 'skip\t0\tthe race detector\tit needs a C compiler: apt install gcc\n' >>"$results"
		[ -z "${CI:-}" ]
		return
	fi
	local packages
	packages=$(scripts/concurrent.sh | grep -vx holdfast/internal/state/machine)
	# Without this setting, each process sleeps for a second at its end. The tests of daemon take longest and use one
	# processor, so they start first.
	# shellcheck disable=SC2086 # one argument for each package
	GORACE="atexit_sleep_ms=0 ${GORACE:-}" go_test . -race -short ./internal/daemon $packages
}

# These tests return to an etcd while leases of a few seconds run, so nothing runs beside them.
stage_kube() {
	scripts/kubernetes.sh
	go_test test/kube ./...
}

stage_migration() {
	need etcd-server etcd-client
	go_test test/parity -run "$marked" ./...
}

stage_bench() {
	scripts/clients.sh || [ -z "${CI:-}" ]
	# The clients of one package would lose their leases beside the load of another.
	HOLDFAST_BINARY=$binary go_test bench -p 1 ./...
}

stage_packaging() {
	need rpm systemd
	HOLDFAST_BINARY=$binary go_test packaging ./...
}

stage_lint() {
	local code=0
	scripts/lint.sh || code=$?
	go_test . "$lint"
	return "$code"
}

# need installs Debian packages as root. If that fails, the tests that need them are skipped, except
# in CI.
need() {
	scripts/packages.sh "$@" || [ -z "${CI:-}" ]
}

# download fetches what "make test" needs. Its stage repeats a step that has failed, and reports it.
download() {
	need "${unit_packages[@]}"
	go list -deps -test ./...
} >/dev/null 2>&1

# packages_except lists the directories of the main module's packages, without the given ones.
packages_except() {
	go list -e ./... | sed 's/^holdfast/./' | grep -vxF "$(printf '%s\n' "$@")"
}

# go_test runs go test in the directory of a module.
go_test() {
	local module=$1 cover=()
	shift
	if [ -n "${TEST_COVERAGE:-}" ] && [[ $module == . || $module == "$browser" ]]; then
		cover=(-coverpkg=holdfast/... -args "-test.gocoverdir=$TEST_COVERAGE")
	fi
	# -count=1 disables go's cache of test results, because go does not know that many tests depend on
	# the holdfast binary. Many tests wait for members, so one more package runs than there are cores.
	# GOGC makes the compiler and the linker faster. The tests do not get it.
	GOGC=400 go test -C "$module" -exec 'env -u GOGC' -json -count=1 -timeout=30m -p "${packages_at_once:-$((cores + 1))}" "$@" ${cover[@]+"${cover[@]}"} |
		bin/test/summary "$results"
}

# build_for sets up the build of a stage, and builds the binary. Package launch would do so with the same flags, but within
# the time limit of a test. "make test" builds without cgo, as releases are built. That needs no C compiler and links
# faster. Most of "make integration" tests the build with cgo, which "make build" makes where there is a C compiler.
build_for() {
	case $1 in
	lint) return ;;
	unit | slow | parity) export CGO_ENABLED=0 TMPDIR=$scratch ;;
	esac
	[ -n "${HOLDFAST_BINARY:-}" ] || build -ldflags='-s -w' -o "$binary" ./cmd/holdfast
}

# build runs go build, and shows its progress. With an empty build cache it takes some minutes.
build() {
	GOGC=400 go build -v -buildvcs=false "$@" 2>&1 | {
		local line compiled=0
		while IFS= read -r line; do
			if [[ $line == *[[:space:]]* ]]; then
				echo "$line" >&2
			elif ((++compiled % 50 == 0)); then
				echo "compiled $compiled packages"
			fi
		done
	}
}

# stage runs a stage, and records its result and its time.
stage() {
	local began=$SECONDS verdict=ok results=$work/$1.tests
	echo "== $1"
	: >"$results"
	# In a condition, set -e would have no effect.
	(
		set -e
		build_for "$1"
		"stage_$1"
	)
	# shellcheck disable=SC2181
	[ $? = 0 ] || verdict=FAILED
	# The stage race skips many tests with -short. The other stages run them.
	if [ -n "${CI:-}" ] && [ "$1" != race ]; then
		scripts/skips.sh <"$results" >"$results.judged" || verdict=FAILED
		mv "$results.judged" "$results"
	fi
	printf '%-12s %-6s %5d s\n' "$1" "$verdict" $((SECONDS - began)) | tee -a "$work/stages" | sed 's/^/== /'
}

# summarize prints what was skipped, what has failed, and the stages. A CI system may show only this.
summarize() {
	local all=("$work"/*.tests)
	printf '\n== summary\n'
	# -short skips many tests in the stage race, which other stages run. Nothing is missing for a
	# test that is skipped "by design".
	awk -F '\t' '$1 == "skip" && $4 !~ /^by design: / && (FILENAME !~ /race.tests$/ || $3 == "the race detector") {
		if (!count[$4]++) { reasons[++n] = $4; first[$4] = $3 }
	}
	END {
		if (n) print "Skipped:"
		for (i = 1; i <= n; i++) {
			more = count[reasons[i]] - 1
			printf "  %s%s\n      %s\n", first[reasons[i]], more ? " and " more " more" : "", substr(reasons[i], 1, 200)
		}
	}' "${all[@]}"
	echo "Slowest:"
	awk -F '\t' '$3 ~ / [^\/]*$/ && $1 != "skip" { printf "%6d s  %s\n", $2, $3 }' "${all[@]}" | sort -rn | sed -n 1,10p
	awk -F '\t' '$1 == "fail" && n++ < 40 {
		stage = FILENAME; gsub(/.*\/|\.tests$/, "", stage)
		printf "%s  %s: %s\n", n == 1 ? "Failed:\n" : "", stage, $3
		for (i = 4; i <= NF; i++) if ($i != "") print "      " substr($i, 1, 300)
	}' "${all[@]}"
	echo "Stages:"
	sed 's/^/  /' "$work/stages"
	printf '  %-19s %5d s\n' all "$SECONDS"
	awk -F '\t' '{ n[$1]++ } END { printf "%d passed, %d failed, %d skipped\n", n["pass"], n["fail"], n["skip"] }' "${all[@]}"
}

for name in "${@:-}"; do
	if [ "$name" != test ] && [ "$name" != integration ] && ! declare -F "stage_$name" >/dev/null; then
		sed -n '2,/^set /s/^# \{0,1\}//p' scripts/test.sh >&2
		exit 2
	fi
done
# scratch has the temporary files of "make test". An interrupted test cannot remove its own, and a
# failed one leaves its servers' logs there.
work=$(mktemp -d) && scratch=$(mktemp -d) && chmod 1777 "$scratch" || exit
trap 'if [ $? = 1 ]; then rmdir "$scratch" 2>/dev/null; else rm -rf "$scratch"; fi; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM

build -o bin/test/summary ./internal/testkit/summary || exit

for name; do
	case $name in
	test)
		# Downloads need the network and the build needs the processors, so they run at the same time.
		{ download | build_for unit >&3; } 3>&1
		stage unit
		;;
	integration)
		# parity uses the time in which the slow tests wait for their members. Both would build the same binary at once.
		(build_for slow)
		{ stage parity >&3 | stage slow; } 3>&1
		stage processes
		stage browser
		stage race
		stage kube
		stage bench
		# These mostly wait for members to start, so they run at the same time. In a pipeline they get
		# an interrupt, which background jobs would ignore.
		{ stage migration >&3 | stage packaging; } 3>&1
		;;
	*) stage "$name" ;;
	esac
done
summarize
! grep -q FAILED "$work/stages"
