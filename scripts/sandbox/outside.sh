# Builds the packages and the client with the ledger in $work, and runs scenarios in sandboxes.
# HOLDFAST_BINARY names a static binary that is built already.
# shellcheck shell=bash
[ "$(id -u)" = 0 ] || { echo "This needs root, for namespaces and cgroups." >&2; exit 1; }
scripts/packages.sh iproute2 procps curl
work=$(mktemp -d)
trap 'sandbox.sh down "$work/site" && rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' INT TERM
export CGO_ENABLED=0 PATH=$work/bin:$PWD/scripts/sandbox:$PATH
[[ ! $work =~ ^/(etc|var|opt|run)/ ]] || { echo "Set TMPDIR to a directory outside /etc, /var, /opt and /run." >&2; exit 1; }
mkdir "$work"/{bin,dist}
if [ -n "${HOLDFAST_BINARY:-}" ]; then
	cp "$HOLDFAST_BINARY" "$work/bin/holdfast"
else
	scripts/release.sh build "$work/bin/holdfast"
fi
scripts/release.sh packages "$work/dist" "$work/bin/holdfast"
go build -trimpath -o "$work/bin/ledger" ./internal/testkit/ledger

# released builds the binary of an earlier commit in $work/released, unless HOLDFAST_RELEASED names it.
released() {
	mkdir "$work/released"
	git archive "$1" | tar -x -C "$work/released"
	if [ -n "${HOLDFAST_RELEASED:-}" ]; then
		cp "$HOLDFAST_RELEASED" "$work/released/binary"
	else
		go build -C "$work/released" -trimpath -buildvcs=false -o binary ./cmd/holdfast
	fi
}

# scenario runs a command in a new sandbox. A failure is noted in $failed, so that the other scenarios still run.
failed=
scenario() {
	echo "== $*"
	sandbox.sh up "$work/site"
	sandbox.sh run "$work/site" env work="$work" "$@" || failed+=" $1"
	sandbox.sh down "$work/site"
}
conclude() { [ -z "$failed" ] || { echo "FAILED:$failed" >&2; exit 1; }; }
