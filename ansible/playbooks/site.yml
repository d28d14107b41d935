---
# Makes the hosts of the group what the inventory says: installs, forms the cluster, takes in new hosts, changes the
# configuration, and upgrades. A second run changes nothing.
- name: Look for hosts
  ansible.builtin.import_playbook: group.yml

- name: Install hamgr, and form the cluster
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

# One after the other: a host's guests move away before its hamgr is restarted.
- name: Have the running hamgr be the installed one
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Restart hamgr if something has changed
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: restart
      tags: [restart]

- name: Protect the guests of the inventory
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  gather_facts: false
  tasks:
    - name: Apply hamgr_guests
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: guests
      tags: [guests]
