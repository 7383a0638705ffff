# Builds the packages and the client with the ledger in $work, and runs scenarios in sandboxes.
# HOLDFAST_BINARY names a static binary that is built already.
# shellcheck shell=bash
[ "$(id -u)" = 0 ] || { echo "This needs root, for namespaces and cgroups." >&2; exit 1; }
. scripts/environment.sh
work=$(mktemp -d)
trap 'sandbox.sh down "$work/site" && rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' INT TERM
export PATH=$work/bin:$PWD/scripts/sandbox:$PATH
[[ ! $work =~ ^/(etc|var|opt|run)/ ]] || { echo "Set TMPDIR to a directory outside /etc, /var, /opt and /run." >&2; exit 1; }
mkdir "$work"/{bin,dist}
if [ -n "${HOLDFAST_BINARY:-}" ]; then
	cp "$HOLDFAST_BINARY" "$work/bin/holdfast"
else
	scripts/release.sh build "$work/bin/holdfast"
fi
scripts/release.sh packages "$work/dist" "$work/bin/holdfast"
go build -o "$work/bin/ledger" ./internal/testkit/ledger/writer

# released puts the sources of a release of scripts/released.sh into $work/released/$1, and its static binary into the
# file "binary" there.
released() {
	local tree=$work/released/$1 commit
	commit=$(scripts/released.sh --commit "$1")
	mkdir -p "$tree"
	git archive "$commit" | tar -x -C "$tree"
	cp "$(scripts/released.sh "$commit")" "$tree/binary"
}

# package_released makes the packages and the image's files of such a release in its folder "dist", with that release's
# own script.
package_released() {
	local tree=$work/released/$1
	mkdir "$tree/dist"
	VERSION='' "$tree/scripts/release.sh" packages "$tree/dist" "$tree/binary"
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
