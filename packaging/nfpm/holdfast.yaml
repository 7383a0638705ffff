# The package holdfast, as .deb and .rpm. scripts/release.sh sets the variables and runs nfpm in
# packaging/.
name: holdfast
arch: ${ARCH}
version: ${VERSION}
section: database
priority: optional
maintainer: The Holdfast developers
license: Apache-2.0
description: |-
  Distributed key-value store with the etcd v3 API
  One binary is server, client and admin tool.
  The service is not started by the installation.
contents:
  - {src: "${BINARY}", dst: /usr/bin/holdfast, expand: true, file_info: {mode: 0755}}
  - {src: holdfast.service, dst: /usr/lib/systemd/system/holdfast.service, file_info: {mode: 0644}}
  # It may hold keys, and systemd reads it as root.
  - {src: nfpm/default, dst: /etc/default/holdfast, type: config|noreplace, packager: rpm, file_info: {mode: 0600}}
  # dpkg would stop an upgrade with a question whenever a comment in a conffile changes, so postinstall.sh copies this one.
  - {src: nfpm/default, dst: /usr/share/holdfast/default, packager: deb, file_info: {mode: 0644}}
  - {dst: /etc/holdfast, type: dir, file_info: {mode: 0755}}
  - {src: "${TEXTS}/man/holdfast*", dst: /usr/share/man/man1/, expand: true, file_info: {mode: 0644}}
  - {src: "${TEXTS}/holdfast.bash", dst: /usr/share/bash-completion/completions/holdfast, expand: true, file_info: {mode: 0644}}
  - {src: "${TEXTS}/holdfast.zsh", dst: /usr/share/zsh/vendor-completions/_holdfast, expand: true, packager: deb, file_info: {mode: 0644}}
  - {src: "${TEXTS}/holdfast.zsh", dst: /usr/share/zsh/site-functions/_holdfast, expand: true, packager: rpm, file_info: {mode: 0644}}
  - {src: "${TEXTS}/holdfast.fish", dst: /usr/share/fish/vendor_completions.d/holdfast.fish, expand: true, file_info: {mode: 0644}}
  - {src: "${TEXTS}/holdfast-manual", dst: /usr/share/doc/holdfast/manual, type: tree, expand: true}
  - {src: ../CHANGELOG.md, dst: /usr/share/doc/holdfast/CHANGELOG.md, file_info: {mode: 0644}}
  # The licences of Holdfast and of all that it links. Minimal systems keep only this file of a package's documents.
  - {src: "${TEXTS}/licenses", dst: /usr/share/doc/holdfast/copyright, expand: true, packager: deb, file_info: {mode: 0644}}
  - {src: "${TEXTS}/licenses", dst: /usr/share/doc/holdfast/copyright, type: license, expand: true, packager: rpm, file_info: {mode: 0644}}
scripts:
  postinstall: nfpm/postinstall.sh
  preremove: nfpm/preremove.sh
  postremove: nfpm/postremove.sh
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [shadow-utils]}
rpm: {buildhost: localhost}
