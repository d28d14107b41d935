namespace: hamgr
name: hamgr
version: 1.7.0
readme: README.md
authors: [The hamgr authors]
description: Installs and maintains hamgr, which provides fault tolerance and high availability for KVM guests.
license: [Apache-2.0]
tags: [infrastructure, linux, virtualization, kvm, ha]
repository: https://github.com/hamgr/hamgr
build_ignore: ["*.tar.gz", tests]
