---
# Removes one host from the cluster, even if it is down: ansible-playbook hamgr.hamgr.remove -e node=h4
# Delete the host from the inventory afterwards.
- name: Check that the group has hosts
  ansible.builtin.import_playbook: group.yml

- name: Identify the host
  hosts: "{{ node | default('none') }}"
  become: true
  gather_facts: false
  tasks:
    - name: Check whether the host is reachable
      ansible.builtin.setup:
      ignore_unreachable: true
      register: hamgr_alive

    - name: Determine its name and addresses
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: identify

- name: Remove the host from the cluster
  hosts: "{{ hamgr_group | default('hamgr') }}:!{{ node | default('none') }}"
  become: true
  gather_facts: false
  tasks:
    - name: Verify that a host is specified
      ansible.builtin.assert:
        that: node is defined and node in groups[hamgr_group | default('hamgr')] and hostvars[node].hamgr_self is defined
        fail_msg: specify an inventory host with -e node=NAME, and do not use --limit
        quiet: true
      run_once: true

    - name: Remove the host from the cluster
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: remove
      vars:
        hamgr_leaving: "{{ hostvars[node].hamgr_self.name }}"
        hamgr_leaving_addrs: "{{ hostvars[node].hamgr_self.addrs }}"
      run_once: true

- name: Remove hamgr from the host
  hosts: "{{ node | default('none') }}"
  become: true
  gather_facts: false
  tasks:
    - name: Verify that the cluster was updated
      ansible.builtin.assert:
        that: groups[hamgr_group | default('hamgr')] | difference([node]) | map('extract', hostvars) | selectattr('hamgr_nodes', 'defined') | list | length > 0
        fail_msg: run this without --limit; for the last host of a cluster, run hamgr.hamgr.uninstall
        quiet: true

    - name: Skip an unreachable host
      ansible.builtin.meta: end_host
      when: hamgr_alive.unreachable | default(false)

    - name: Uninstall
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: uninstall
