---
galaxy_info:
  author: The hamgr authors
  description: Installs libvirt and QEMU
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [all]
dependencies: []
