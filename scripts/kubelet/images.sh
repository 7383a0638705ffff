#!/usr/bin/env bash
# Builds $work/images/*.tar: Holdfast's two images from the Dockerfile of a release, and the others from
# the programs on the PATH.
# shellcheck disable=SC2154
. scripts/sandbox/inside.sh
mkdir -p "$work/images"

build() { # arguments: image, arguments of buildah
	buildah --log-level=error --root "$HOME/store" --storage-driver vfs build -q --pull-never --format docker \
		-t "docker-archive:$work/images/${1//[:\/]/-}.tar:registry.example/$1" "${@:2}" >/dev/null
}
wrap() { # arguments: image, program. The image has the program under its own name, and its libraries.
	local name library
	name=$(basename "${1%:*}")
	install -D "$2" "$name/root/usr/bin/$name"
	# ldd does not name the loader of a program without libraries.
	for library in $(ldd /bin/sh | grep -o '/[^ ]*/ld-[^ ]*') $(ldd "$2" 2>/dev/null | grep -o '/[^ ]*'); do install -D "$library" "$name/root$library"; done
	printf 'FROM scratch\nCOPY root/ /\nENTRYPOINT ["/usr/bin/%s"]\n' "$name" >"$name/Dockerfile"
	build "$1" "$name"
}

build holdfast:1 "$work/dist/image"
build "holdfast/etcd:$(<"$work/dist/image/etcd.tag")" --target etcd "$work/dist/image"
echo 'int pause(void); int main(void) { for (;;) pause(); }' | gcc -static -xc -o pause.bin -
wrap k8s/pause:1 pause.bin
wrap k8s/coredns:1 "$(command -v coredns)"
for name in kube-apiserver kube-controller-manager kube-scheduler; do
	wrap "k8s/$name:$(kubeadm version --output=short)" "$(command -v $name)"
done
if [ -e "$work/bin/etcd" ]; then wrap k8s/etcd:3.6.0 "$work/bin/etcd"; fi
if [ -e "$work/bin/kubelettest" ]; then
	wrap kms:1 "$work/bin/kubelettest"
	build holdfast:last "$work/released/last/dist/image"
fi
