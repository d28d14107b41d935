---
- name: Wait until all hosts are up
  ansible.builtin.command: hamgr node list -o json
  register: hamgr_nodes
  until: hamgr_nodes.rc == 0 and (hamgr_nodes.stdout | from_json) | selectattr('state', 'equalto', 'alive') | list | length >= ansible_play_hosts | length
  retries: 60
  delay: 1
  changed_when: false

# Keeps the number odd, because an even number tolerates no additional failure. A witness may add managers concurrently,
# so a failure counts only if the host is still no manager afterwards.
- name: Add managers
  ansible.builtin.shell: >-
    hamgr manager add {{ item | quote }} || { nodes=$(hamgr node list -o json) && printf %s "$nodes"; exit 1; }
  loop: "{{ hamgr_others[: [hamgr_missing | int, 0] | max] }}"
  register: hamgr_added
  until: >-
    hamgr_added.rc == 0 or
    item in hamgr_added.stdout | default('[]', true) | from_json | selectattr('manager') | map(attribute='name') | list
  retries: 10
  delay: 1
  changed_when: true
  failed_when: >-
    hamgr_added.rc != 0 and
    item not in hamgr_added.stdout | default('[]', true) | from_json | selectattr('manager') | map(attribute='name') | list
  vars:
    hamgr_list: "{{ hamgr_nodes.stdout | from_json }}"
    hamgr_others: "{{ hamgr_list | rejectattr('manager') | selectattr('state', 'equalto', 'alive') | map(attribute='name') | list }}"
    hamgr_wanted: "{{ [hamgr_managers | int, (hamgr_list | length - 1) // 2 * 2 + 1] | min }}"
    hamgr_missing: "{{ hamgr_wanted | int - (hamgr_list | selectattr('manager') | list | length) }}"
