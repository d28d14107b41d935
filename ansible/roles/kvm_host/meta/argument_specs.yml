---
argument_specs:
  main:
    short_description: Installs libvirt and QEMU
    options:
      kvm_host_packages:
        type: dict
        description: The packages to install, keyed by OS family.
      kvm_host_services:
        type: dict
        description: The libvirt services and sockets to enable, keyed by OS family.
