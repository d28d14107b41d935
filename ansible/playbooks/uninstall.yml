---
# Removes hamgr from all hosts. Guests keep running. Unprotect all guests first, or the playbook fails.
- name: Check that the group has hosts
  ansible.builtin.import_playbook: group.yml

- name: Remove hamgr
  hosts: "{{ hamgr_group | default('hamgr') }}"
  become: true
  any_errors_fatal: true
  tasks:
    - name: Verify that no guest is protected
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: unused
    - name: Uninstall
      ansible.builtin.import_role:
        name: hamgr.hamgr.hamgr
        tasks_from: uninstall
