---
# Updates and reboots the hosts that need it, one at a time. Each host's guests are moved away first and moved back
# afterwards. The playbook stops if a guest does not become protected again.
- name: Check that the group has hosts
  ansible.builtin.import_playbook: group.yml

- name: Plan the order of the hosts
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Find out what each host needs
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: plan

- name: Update and reboot each host in turn
  hosts: hamgr_reboot_order
  become: true
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Update and reboot the host if necessary
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: reboot
