---
- name: List the protected guests
  ansible.builtin.command: hamgr status -o json
  register: hamgr_status
  changed_when: false
  failed_when: hamgr_status.rc == 0 and (hamgr_status.stdout | from_json).protections | default([], true) | length > 0
  check_mode: false
