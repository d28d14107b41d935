namespace: hamgr
name: hamgr
version: 1.1.0
readme: README.md
authors: [The hamgr authors]
description: Installs hamgr on KVM hosts, and keeps it. hamgr keeps virtual machines running when a host dies.
license: [Apache-2.0]
tags: [infrastructure, linux, virtualization, kvm, ha]
repository: https://github.com/hamgr/hamgr
build_ignore: ["*.tar.gz"]
