---
# The other playbooks import this one first, because Ansible reports success for a play that matches no hosts.
- name: Validate the inventory group
  hosts: localhost:all
  gather_facts: false
  vars_files: [../roles/hamgr/defaults/main.yml] # overrides the inventory, which cannot select a play's hosts
  tasks:
    - name: Verify that the group is not empty
      ansible.builtin.assert:
        that: groups[hamgr_group] | default([]) | length > 0
        fail_msg: >-
          the inventory has no hosts in the group {{ hamgr_group }}; to use another group, pass its name, for example
          -e hamgr_group={{ (groups | difference(['all', 'ungrouped']) + ['all']) | first }}
        quiet: true
      run_once: true
      tags: [always]
