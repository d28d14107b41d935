---
hamgr_package: ""
hamgr_group: hamgr
hamgr_node: "{{ ansible_facts.hostname | default('') if inventory_hostname_short is search('[.:]') else inventory_hostname_short }}" # an IP address is not a valid name
hamgr_addr: "{{ ansible_host }}"
hamgr_managers: 3
hamgr_witness: false
hamgr_settings: {}
hamgr_patience: 3600
hamgr_guests: {}
hamgr_guests_prune: false
hamgr_reboot: needed
hamgr_reboot_unprotected: false
hamgr_reboot_solo: false
hamgr_update: true
hamgr_update_qemu: auto
