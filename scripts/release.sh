#!/usr/bin/env bash
# Builds a release in dist/, for linux on amd64 and arm64: static binaries, .deb and .rpm packages,
# the files of two container images, the manual as a static site, the licences of all linked code,
# and their checksums. It also builds binaries for macOS and Windows.
# The same commit gives the same files.
#
#   scripts/release.sh                       everything
#   scripts/release.sh build <file>          one binary, for GOOS and GOARCH
#   scripts/release.sh image <dir>           the files of an image, with that binary
#   scripts/release.sh tag                   prints the tag of the image that stands in for etcd's
#   scripts/release.sh packages <dir> <file> packages, image and documents of a binary that runs on this machine
#
# VERSION sets the version. The default is the source's version. Between releases that ends in -dev, and
# gets the time and hash of the commit, so that later builds sort higher: 0.3.1-dev.20261228150738+5eba04dd.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022

source_version=$(sed -n 's/^var Version = "\(.*\)"$/\1/p' internal/api/server/version.go)
version=${VERSION:-}
if [ -z "$version" ]; then
	version=$source_version
	if [[ $version == *-dev ]] && commit=$(TZ=UTC git log -1 --abbrev=12 --date=format-local:%Y%m%d%H%M%S --format=%cd+%h 2>/dev/null); then
		version=$version.$commit
	fi
fi
# The modification time of all files in the packages.
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || echo 946684800)}
export SOURCE_DATE_EPOCH

build() { # arguments: file. A release is the usual binary, with its version and its commit.
	CGO_ENABLED=0 GOFLAGS="-buildvcs=auto $(go env GOFLAGS)" \
		scripts/build.sh "$1" "-X holdfast/internal/api/server.Version=$version"
}

cgo=0 # as in build. With cgo, a binary links more modules.
licenses() { # arguments: file, platforms such as linux/amd64. It fails if a linked module has no licence.
	CGO_ENABLED=$cgo GOOS='' GOARCH='' go run -C packaging ./licenses ../cmd/holdfast "${@:2}" >"$1"
}

image() { # arguments: directory, binary, licences. It also has the program names of etcd's image, at the same paths.
	mkdir -p "$1/root/usr/share/doc/holdfast"
	cp "$3" "$1/root/usr/share/doc/holdfast/copyright"
	mkdir -p "$1/root/usr/bin" "$1/root/usr/local/bin" "$1/member/data"
	chmod 0700 "$1/member/data"
	mkdir -p "$1/root/tmp" # compressed snapshots are unpacked there
	chmod 1777 "$1/root/tmp"
	cp "$2" "$1/root/usr/bin/holdfast"
	for name in etcd etcdctl etcdutl; do
		ln -sf /usr/bin/holdfast "$1/root/usr/local/bin/$name"
	done
}

tag() { # Tools compare it with etcd's tags as a semantic version. A tag cannot contain "+".
	local own=${version%%+*}
	# Within the tag's suffix, 0.3.1-dev would sort after 0.3.1. 0.3.0.dev sorts before it.
	if [[ $own =~ ^(.*)\.([1-9][0-9]*)-(dev.*)$ ]]; then
		own=${BASH_REMATCH[1]}.$((BASH_REMATCH[2] - 1)).${BASH_REMATCH[3]}
	fi
	echo "$(sed -n 's/^\tEtcdVersion = "\(.*\)"$/\1/p' internal/api/server/version.go)-holdfast.$own"
}

dockerfile() { # arguments: directory. The images of packaging/Dockerfile, with the files from this directory.
	tag >"$1/etcd.tag"
	sed -n '/^FROM scratch/,$ { s|--from=build ||; s| /out/| $TARGETARCH/|; p }' packaging/Dockerfile >"$1/Dockerfile"
}

texts() { # arguments: directory, binary for this machine. The manual, man pages, and shell completion for each name.
	"$2" man --html --dir "$1/holdfast-manual"
	find "$1/holdfast-manual" -exec touch -d "@$SOURCE_DATE_EPOCH" {} + # nfpm keeps the times of a tree's files
	"$2" man --dir "$1/man"
	gzip -9n "$1"/man/*
	for shell in bash zsh fish; do
		for name in holdfast etcdctl etcdutl; do
			(exec -a "$name" "$2" completion "$shell") >"$1/$name.$shell"
		done
	done
}

documents() { # arguments: directory, texts. The downloads that go with the bare binaries.
	cp "$2/licenses" "$1/holdfast-licenses.txt"
	tar -C "$2" --sort=name --owner=0 --group=0 --numeric-owner -cf - holdfast-manual |
		gzip -9n >"$1/holdfast-manual.tar.gz"
}

package() { # arguments: directory, nfpm configuration, texts, architecture, binary.
	for format in deb rpm; do
		TEXTS=$3 ARCH=$4 BINARY=$5 VERSION=$version go -C packaging tool nfpm package -f "nfpm/$2.yaml" -p $format -t "$1" >/dev/null
	done
}

check() { # arguments: file. Checks that the binary prints the version and is static.
	"$1" version | grep -qxF "holdfast version: $version" || { echo "$1 does not say that it is version $version" >&2; exit 1; }
	if command -v ldd >/dev/null && ldd "$1" >/dev/null 2>&1; then
		echo "$1 is not static" >&2
		exit 1
	fi
}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
case ${1:-} in
build)
	build "$2"
	exit
	;;
image)
	build "$work/holdfast"
	licenses "$work/licenses" "$(go env GOOS)/$(go env GOARCH)"
	image "$2" "$work/holdfast" "$work/licenses"
	exit
	;;
tag)
	tag
	exit
	;;
packages)
	file=$(realpath "$3") dir=$(realpath "$2") arch=$(go env GOHOSTARCH)
	cgo=$(go version -m "$file" | sed -n 's/.*CGO_ENABLED=//p')
	licenses "$work/licenses" "linux/$arch"
	texts "$work" "$file"
	documents "$dir" "$work"
	package "$dir" holdfast "$work" "$arch" "$file"
	image "$dir/image/$arch" "$file" "$work/licenses"
	dockerfile "$dir/image"
	package "$dir" holdfast-etcd "$work" all ""
	exit
	;;
esac

licenses "$work/licenses" {linux,darwin}/{amd64,arm64} windows/amd64
mkdir -p dist
rm -rf dist/holdfast* dist/image dist/SHA256SUMS
for arch in amd64 arm64; do
	GOOS=linux GOARCH=$arch build "dist/holdfast-linux-$arch"
	GOOS=darwin GOARCH=$arch build "dist/holdfast-darwin-$arch"
done
GOOS=windows GOARCH=amd64 build dist/holdfast-windows-amd64.exe
here=dist/holdfast-linux-$(go env GOHOSTARCH)
check "$here"
texts "$work" "$here"
documents dist "$work"
for arch in amd64 arm64; do
	package "$PWD/dist" holdfast "$work" $arch "$PWD/dist/holdfast-linux-$arch"
	image "dist/image/$arch" "dist/holdfast-linux-$arch" "$work/licenses"
done
package "$PWD/dist" holdfast-etcd "$work" all ""
dockerfile dist/image
(cd dist && find . -type f -printf '%P\n' | LC_ALL=C sort | xargs sha256sum >"$work/sums" && cp "$work/sums" SHA256SUMS && cat SHA256SUMS)
echo "Holdfast $version is in dist/."
