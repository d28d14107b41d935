# The packages of hamgr-client: make package.
name: hamgr-client
arch: amd64
platform: linux
version: ${VERSION}
section: admin
priority: optional
maintainer: The hamgr authors <hamgr@users.noreply.github.com>
description: |
  remote command-line client for hamgr
  hamgr provides fault tolerance for KVM guests. This package manages a hamgr cluster from
  a machine outside the cluster.
homepage: https://github.com/hamgr/hamgr
license: Apache-2.0
contents:
  - {src: out/package/hamgr-client, dst: /usr/bin/hamgr-client, file_info: {mode: 0755}}
  - {src: out/package/hamgr-client.bash, dst: /usr/share/bash-completion/completions/hamgr-client, file_info: {mode: 0644}}
  - {src: out/package/hamgr-client.zsh, dst: /usr/share/zsh/site-functions/_hamgr-client, file_info: {mode: 0644}}
  - {src: out/package/hamgr-client.fish, dst: /usr/share/fish/vendor_completions.d/hamgr-client.fish, file_info: {mode: 0644}}
  - {src: LICENSE, dst: /usr/share/doc/hamgr-client/copyright, file_info: {mode: 0644}}
