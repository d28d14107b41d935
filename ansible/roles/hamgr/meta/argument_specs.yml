---
argument_specs:
  main:
    short_description: Installs hamgr and joins the host to the cluster
    options: &options
      hamgr_package:
        type: str
        description: Path of the .deb or .rpm on the control node, relative to the inventory. Leave it empty if hamgr is already installed.
      hamgr_group:
        type: str
        description: The inventory group that forms the cluster. Its first host creates the cluster.
      hamgr_node:
        type: str
        description: The host's name in the cluster. Defaults to the inventory name up to the first dot, or to the host name if the inventory lists an IP address.
      hamgr_addr:
        type: str
        description: The host's cluster IP address, or a name that resolves to it on the control node. To change it later, use hamgr node set-address.
      hamgr_managers:
        type: int
        choices: [1, 3, 5]
        description: The number of managers. Three tolerate one failure, and five tolerate two.
      hamgr_witness:
        type: bool
        description: Makes this machine a witness, which votes but runs no guests. Set its hamgr_package to the witness package. It cannot be first in the group.
      hamgr_settings:
        type: dict
        description: The contents of /etc/hamgr/hamgr.yaml. See /usr/share/doc/hamgr/hamgr.yaml for all keys.
      hamgr_patience:
        type: int
        description: How many seconds to wait for all guests to be protected again after a restart.
      hamgr_guests:
        type: dict
        description: The guests to protect and their options, in the format of hamgr apply. Leave it empty to protect guests manually.
      hamgr_guests_prune:
        type: bool
        description: Unprotects guests that are not listed in hamgr_guests. Ignored if hamgr_guests is empty.
      hamgr_reboot:
        type: str
        choices: [needed, always]
        description: Which hosts the reboot playbook reboots. A reboot is needed if a host has updates, a new kernel, or a package that requests one.
      hamgr_reboot_unprotected:
        type: bool
        description: Also reboots hosts that run unprotected guests, which stops those guests.
      hamgr_reboot_solo:
        type: bool
        description: Updates a host's QEMU even if some guests find no other backup host, and so run without a replica.
      hamgr_update:
        type: bool
        description: Makes the reboot playbook install package updates.
      hamgr_update_qemu:
        type: raw
        description: Whether to update QEMU and the guests' firmware too (auto, true or false). With auto, they are updated if hamgr on every host can replicate to a newer QEMU.
  check:
    short_description: Validates the inventory before anything is installed
    options: *options
  restart:
    short_description: Restarts hamgr if the binary or the configuration has changed, and drains the host for a new configuration
    options: *options
  guests:
    short_description: Protects the guests listed in hamgr_guests
    options: *options
  plan:
    short_description: Shows the order of a rolling reboot and its effect on the guests, and creates the group hamgr_reboot_order
    options: *options
  reboot:
    short_description: Updates and reboots the host if necessary, moving its guests away and back
    options: *options
  remove:
    short_description: Removes another host from the cluster
    options:
      hamgr_leaving:
        type: str
        required: true
        description: The name of that host in the cluster.
      hamgr_leaving_addrs:
        type: list
        elements: str
        description: The IP addresses of that host. If given, a node with the same name but another address is not removed.
  unused:
    short_description: Fails if guests are protected
    options: {}
  uninstall:
    short_description: Removes hamgr and its data, except for guest disks
    options: {}
