---
# Brings the hosts in line with the inventory: installs or upgrades hamgr, forms the cluster, adds new hosts and applies
# the configuration. The playbook is idempotent.
- name: Check that the group has hosts
  ansible.builtin.import_playbook: group.yml

- name: Install hamgr and form the cluster
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  pre_tasks:
    - name: Check the inventory
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: check
      tags: [always]
  roles:
    - role: hamgr.hamgr.kvm_host
      when: not (hamgr_witness | default(false) | bool)
      tags: [prepare]
    - role: hamgr.hamgr.hamgr
      vars:
        hamgr_checked: true
      tags: [install]

# One host at a time, because a host's guests have no replica while hamgr restarts on it.
- name: Perform a rolling restart
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Reload or restart hamgr if something has changed
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: restart
      tags: [restart]

- name: Protect the guests listed in the inventory
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  gather_facts: false
  tasks:
    - name: Apply hamgr_guests
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: guests
      tags: [guests]
