# The packages of hamgr-witness: make package. The program is named as on a host, so that all commands are the same.
name: hamgr-witness
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: admin
priority: optional
maintainer: The hamgr authors <hamgr@users.noreply.github.com>
description: |
  witness (quorum tie-breaker) for a two-host hamgr cluster
  hamgr provides fault tolerance for KVM guests. A cluster of two hosts needs a third vote
  to decide on a failover. This package provides it on a machine that runs no guests.
homepage: https://github.com/hamgr/hamgr
license: Apache-2.0
conflicts: [hamgr]
contents:
  - {src: out/package/hamgr-witness, dst: /usr/bin/hamgr, file_info: {mode: 0755}}
  - {src: cmd/hamgr-witness/package/hamgr.service, dst: /usr/lib/systemd/system/hamgr.service, file_info: {mode: 0644}}
  - {src: cmd/hamgr/package/hamgr.yaml, dst: /usr/share/doc/hamgr/hamgr.yaml, file_info: {mode: 0644}}
  - {src: out/package/man/hamgr-witness.1.gz, dst: /usr/share/man/man1/hamgr-witness.1.gz, file_info: {mode: 0644}}
  - {src: out/package/hamgr.yaml.5.gz, dst: /usr/share/man/man5/hamgr.yaml.5.gz, file_info: {mode: 0644}}
  - {src: out/package/hamgr.bash, dst: /usr/share/bash-completion/completions/hamgr, file_info: {mode: 0644}}
  - {dst: /etc/hamgr, type: dir, file_info: {mode: 0755}}
  - {dst: /var/lib/hamgr, type: dir, file_info: {mode: 0711}}
  - {src: LICENSE, dst: /usr/share/doc/hamgr-witness/copyright, file_info: {mode: 0644}}
scripts:
  postinstall: cmd/hamgr/package/installed.sh
  preremove: cmd/hamgr/package/remove.sh
  postremove: cmd/hamgr/package/removed.sh
