---
# The first copy of a large disk takes long. A host that is no manager hears the managers alone: the others are unknown to it. Nobody waits for
# hosts that Ansible does not reach.
# A hamgr that has only begun knows of no guests, and says so with the index 0.
- name: Wait until all hosts are alive, and all guests have their replicas
  ansible.builtin.command: hamgr status -o json
  register: hamgr_status
  until: >-
    hamgr_status.rc == 0 and
    (hamgr_status.stdout | from_json).index > 0 and
    (hamgr_status.stdout | from_json).nodes | rejectattr('state', 'in', ['alive', 'unknown']) | list | length <= hamgr_unseen | default([]) | length and
    (hamgr_status.stdout | from_json).protections | default([], true) | rejectattr('phase', 'in', ['protected', 'lost', 'off']) | list | length == 0
  retries: "{{ hamgr_patience | int // 2 }}"
  delay: 2
  changed_when: false
