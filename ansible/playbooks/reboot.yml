---
# Updates and reboots the hosts that need it, one after the other. Their guests move away before, and return afterwards. It stops at
# the first host after which a guest is not protected again.
- name: Look for hosts
  ansible.builtin.import_playbook: group.yml

- name: Update and reboot each host in turn
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Update and reboot the host if it needs that
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: reboot
