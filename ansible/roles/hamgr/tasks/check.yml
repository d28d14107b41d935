---
# Validates the inventory for all hosts before anything is installed.
- name: Reject misspelled variables and settings
  ansible.builtin.fail:
    msg: "{{ hamgr_typos | join('; ') }}"
  when: hamgr_typos | length > 0
  any_errors_fatal: true
  vars:
    hamgr_typed: "{{ (hamgr_settings | from_yaml if hamgr_settings is string else hamgr_settings) or {} }}"
    hamgr_typos: >-
      {{ query('ansible.builtin.varnames', '^hamgr_') | hamgr.hamgr.misspelt(hamgr_variables) +
      (hamgr_typed | hamgr.hamgr.mistakes(hamgr_kinds) | map('regex_replace', '^', 'hamgr_settings: ') | list if hamgr_typed is mapping else []) }}

- name: Identify the host
  ansible.builtin.import_tasks: identify.yml

- name: Check whether the host has already joined
  ansible.builtin.stat:
    path: /var/lib/hamgr/identity/node.crt
  register: hamgr_certificate

# Checks every host of the group, even with --limit. With run_once, one unreachable host would abort the whole play.
- name: Find hosts that can create join tokens
  ansible.builtin.stat:
    path: /var/lib/hamgr/identity/authority.key
  delegate_to: "{{ item }}"
  loop: "{{ groups[hamgr_group] }}"
  when: inventory_hostname == ansible_play_hosts | first
  ignore_unreachable: true
  register: hamgr_keys

- name: Record the results
  ansible.builtin.set_fact:
    hamgr_inviters: "{{ hamgr_seen | selectattr('stat', 'defined') | selectattr('stat.exists') | map(attribute='item') | list }}"
    hamgr_unseen: "{{ hamgr_seen | rejectattr('stat', 'defined') | map(attribute='item') | list }}"
    hamgr_first: "{{ ansible_play_hosts | first }}"
    hamgr_file: "{{ [inventory_dir, hamgr_package | expanduser] | path_join }}"
  vars:
    hamgr_seen: "{{ hostvars[ansible_play_hosts | first].hamgr_keys.results }}"

- name: Record the settings
  ansible.builtin.set_fact:
    hamgr_configuration: "{{ (hamgr_settings | from_yaml if hamgr_settings is string else hamgr_settings) or {} }}" # values in an .ini inventory are strings
  no_log: true

- name: List the cluster nodes
  ansible.builtin.command: hamgr node list -o json
  delegate_to: "{{ hamgr_inviters | first | default(hamgr_first) }}"
  when: hamgr_inviters | length > 0
  run_once: true
  register: hamgr_members
  changed_when: false
  failed_when: false
  check_mode: false

# From ansible-core 2.19 on, a template without output is None instead of an empty string.
- name: Reject an invalid inventory
  ansible.builtin.fail:
    msg: "{{ hamgr_mistake | trim }}"
  when: hamgr_mistake | default('', true) | trim | length > 0
  any_errors_fatal: true
  vars:
    hamgr_new: "{{ not hamgr_certificate.stat.exists }}"
    hamgr_all: "{{ ansible_play_hosts | map('extract', hostvars, 'hamgr_self') | list }}"
    hamgr_same_host: "{{ hamgr_all | selectattr('addr', 'in', hamgr_self.addrs) | map(attribute='host') | list }}"
    hamgr_same_name: "{{ hamgr_all | selectattr('name', 'equalto', hamgr_self.name) | map(attribute='host') | list }}"
    hamgr_taken: "{{ (hamgr_members.stdout if hamgr_members.rc | default(1) == 0 else '[]') | from_json | selectattr('name', 'equalto', hamgr_self.name) | list }}"
    hamgr_mistake: >-
      {% if hamgr_configuration is not mapping %}
      hamgr_settings must be a mapping, such as {"sync_mib_per_s": 400}
      {% elif hamgr_package | length > 0 and hamgr_file is not file %}
      hamgr_package: {{ hamgr_file }} does not exist on the control node
      {% elif hamgr_same_host | length > 1 %}
      {{ hamgr_same_host | join(' and ') }} are the same host, {{ hamgr_self.addr }}: keep one of them in the inventory
      {% elif hamgr_new and hamgr_self.name is not match('[A-Za-z0-9_-]{1,63}$') %}
      "{{ hamgr_self.name }}" is not a valid node name: set hamgr_node to a name made of letters, digits, - and _
      {% elif hamgr_new and hamgr_same_name | length > 1 %}
      {{ hamgr_same_name | join(' and ') }} would both be node {{ hamgr_self.name }}: set hamgr_node for one of them
      {% elif hamgr_new and hamgr_taken | length > 0 %}
      the cluster already has a node {{ hamgr_self.name }} at {{ hamgr_taken[0].addr }}: set hamgr_node to another name, or, if that was this host, run hamgr.hamgr.remove for it first
      {% elif hamgr_new and hamgr_self.addr == '' %}
      {{ hamgr_addr }} does not resolve to an address of this host: set hamgr_addr to its cluster IP address
      {% elif hamgr_inviters | length == 0 and hamgr_unseen | length > 0 %}
      {{ hamgr_unseen | join(', ') }} cannot be reached, and may already belong to a cluster
      {% elif hamgr_inviters | length == 0 and inventory_hostname == hamgr_first and hamgr_witness | bool %}
      {{ hamgr_first }} is a witness and cannot be first in the group: list a host before it
      {% endif %}
