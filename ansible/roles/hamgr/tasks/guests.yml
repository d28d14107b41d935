---
# JSON is valid YAML, and keeps strings from being read as other types.
- name: Protect the guests
  ansible.builtin.command:
    argv: "{{ ['hamgr', 'apply', '-', '-o', 'json'] + (['--dry-run'] if ansible_check_mode else []) + (['--prune'] if hamgr_guests_prune | bool else []) }}"
    stdin: "{{ {'guests': hamgr_listed} | to_json }}\n"
  vars:
    hamgr_listed: "{{ (hamgr_guests | from_yaml if hamgr_guests is string else hamgr_guests) or {} }}" # values in an .ini inventory are strings
  when: hamgr_listed | length > 0
  register: hamgr_applied
  changed_when: hamgr_applied.rc == 0 and (hamgr_applied.stdout | from_json).steps | length > 0
  check_mode: false
  run_once: true

- name: Show the changes
  ansible.builtin.debug:
    msg: "{{ (hamgr_applied.stdout | from_json).steps }}"
  when: hamgr_applied is changed
  run_once: true
