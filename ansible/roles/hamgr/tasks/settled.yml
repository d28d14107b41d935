---
# The initial sync of a large disk can take a long time. A host that is not a manager reports other such hosts as
# unknown. Hosts that Ansible cannot reach are not waited for. A daemon that has just started reports index 0 and no guests.
# The guests in hamgr_stranded cannot be protected until another host has a newer QEMU.
- name: Wait until all hosts are up and all guests are protected
  ansible.builtin.command: hamgr status -o json
  register: hamgr_status
  until: >-
    hamgr_status.rc == 0 and
    (hamgr_status.stdout | from_json).index > 0 and
    (hamgr_status.stdout | from_json).nodes | rejectattr('state', 'in', ['alive', 'unknown']) | list | length <= hamgr_unseen | default([]) | length and
    (hamgr_status.stdout | from_json).protections | default([], true) | rejectattr('phase', 'in', ['protected', 'lost', 'off'])
    | rejectattr('domain', 'in', hamgr_stranded | default([])) | list | length == 0
  retries: "{{ hamgr_patience | int // 2 }}"
  delay: 2
  changed_when: false
