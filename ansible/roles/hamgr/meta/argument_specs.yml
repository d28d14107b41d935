---
argument_specs:
  main:
    short_description: Installs hamgr, and has the host be a node of the cluster
    options: &options
      hamgr_package:
        type: str
        description: The .deb or .rpm on the machine that Ansible runs on, relative to the inventory. Empty means that the hosts have hamgr already.
      hamgr_group:
        type: str
        description: The inventory's group of the hosts that make the cluster. The first one begins it.
      hamgr_node:
        type: str
        description: The name of the host in the cluster. That in the inventory, up to the first dot; for an IP address there, the host's own.
      hamgr_addr:
        type: str
        description: The IP address at which the other hosts reach this one, or a name that leads to it where Ansible runs. hamgr node set-address changes it later.
      hamgr_managers:
        type: int
        choices: [1, 3, 5]
        description: How many hosts decide together. 3 survive the loss of one of them, 5 of two.
      hamgr_witness:
        type: bool
        description: The machine has no guests, and decides with two hosts. Its hamgr_package is that of hamgr-witness. It cannot be the first of the group.
      hamgr_settings:
        type: dict
        description: What is in /etc/hamgr/hamgr.yaml. The package installs a file that explains each key.
      hamgr_patience:
        type: int
        description: For how many seconds a restart waits until all guests have their replicas again.
      hamgr_guests:
        type: dict
        description: The guests to protect, by name, with their options as hamgr apply takes them. Empty means that people protect guests by hand.
      hamgr_guests_prune:
        type: bool
        description: End the protection of guests that hamgr_guests lacks, unless that is empty.
      hamgr_reboot:
        type: str
        choices: [needed, always]
        description: Which hosts the playbook reboot takes. A host needs it if it has updates, a new kernel, or a package that asks for it.
      hamgr_reboot_unprotected:
        type: bool
        description: Also reboot a host on which guests run that hamgr does not protect. They stop.
      hamgr_update:
        type: bool
        description: The playbook reboot installs the updates of a host's packages.
      hamgr_update_qemu:
        type: bool
        description: Those of QEMU, too. Guests that keep their memory then need a restart before they can have a replica on an updated host.
  check:
    short_description: Refuses an inventory that cannot work, before anything is installed
    options: *options
  restart:
    short_description: Restarts hamgr if its program or its configuration is newer; the host's guests move away first
    options: *options
  guests:
    short_description: Protects the guests of hamgr_guests, with their options
    options: *options
  reboot:
    short_description: Updates and reboots the host if it needs that; its guests move away, and return
    options: *options
  remove:
    short_description: Takes another host out of the cluster
    options:
      hamgr_leaving:
        type: str
        required: true
        description: The name of that host in the cluster.
      hamgr_leaving_addrs:
        type: list
        elements: str
        description: Its IP addresses. With them, a node of that name at another address stays.
  unused:
    short_description: Fails if guests are protected
    options: {}
  uninstall:
    short_description: Removes hamgr, and all that it has written but the disks of guests
    options: {}
