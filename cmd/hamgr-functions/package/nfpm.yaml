# The packages of the network functions hamgr-dhcp and hamgr-nat: make package.
name: hamgr-functions
arch: amd64
platform: linux
version: ${VERSION}
section: net
priority: optional
maintainer: The hamgr authors <hamgr@users.noreply.github.com>
description: |
  highly available DHCP server and NAT for hamgr clusters
  Each service replicates its state between two hosts. If the active host fails,
  the other takes over with all acknowledged leases and mappings.
homepage: https://github.com/hamgr/hamgr
license: Apache-2.0
depends: [hamgr]
contents:
  - {src: out/package/hamgr-dhcp, dst: /usr/bin/hamgr-dhcp, file_info: {mode: 0755}}
  - {src: out/package/hamgr-nat, dst: /usr/bin/hamgr-nat, file_info: {mode: 0755}}
  - {src: cmd/hamgr-functions/package/hamgr-dhcp.service, dst: /usr/lib/systemd/system/hamgr-dhcp.service, file_info: {mode: 0644}}
  - {src: cmd/hamgr-functions/package/hamgr-nat.service, dst: /usr/lib/systemd/system/hamgr-nat.service, file_info: {mode: 0644}}
  - {src: cmd/hamgr-functions/package/dhcp.yaml, dst: /etc/hamgr/dhcp.yaml, type: config|noreplace, file_info: {mode: 0644}}
  - {src: cmd/hamgr-functions/package/nat.yaml, dst: /etc/hamgr/nat.yaml, type: config|noreplace, file_info: {mode: 0644}}
  - {src: cmd/hamgr-functions/package/dhcp.yaml, dst: /usr/share/doc/hamgr-functions/dhcp.yaml, file_info: {mode: 0644}}
  - {src: cmd/hamgr-functions/package/nat.yaml, dst: /usr/share/doc/hamgr-functions/nat.yaml, file_info: {mode: 0644}}
  - {src: out/package/hamgr-dhcp.bash, dst: /usr/share/bash-completion/completions/hamgr-dhcp, file_info: {mode: 0644}}
  - {src: out/package/hamgr-dhcp.zsh, dst: /usr/share/zsh/site-functions/_hamgr-dhcp, file_info: {mode: 0644}}
  - {src: out/package/hamgr-dhcp.fish, dst: /usr/share/fish/vendor_completions.d/hamgr-dhcp.fish, file_info: {mode: 0644}}
  - {src: out/package/hamgr-nat.bash, dst: /usr/share/bash-completion/completions/hamgr-nat, file_info: {mode: 0644}}
  - {src: out/package/hamgr-nat.zsh, dst: /usr/share/zsh/site-functions/_hamgr-nat, file_info: {mode: 0644}}
  - {src: out/package/hamgr-nat.fish, dst: /usr/share/fish/vendor_completions.d/hamgr-nat.fish, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/hamgr-functions/copyright, file_info: {mode: 0644}}
scripts:
  postinstall: cmd/hamgr-functions/package/reload.sh
  preremove: cmd/hamgr-functions/package/remove.sh
  postremove: cmd/hamgr-functions/package/reload.sh
