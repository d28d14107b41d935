---
- name: Read the current configuration
  ansible.builtin.slurp:
    src: /etc/hamgr/hamgr.yaml
  register: hamgr_old
  failed_when: false
  no_log: true

# Hosts with different timeouts could both believe that they own a guest. The keys in hamgr_rolling do not affect that.
- name: Reject settings that cannot change in a rolling restart
  ansible.builtin.assert:
    that: >-
      ({item: hamgr_was[item] | default({}, true)} | combine(hamgr_rolling, recursive=true)) ==
      ({item: hamgr_configuration[item] | default({}, true)} | combine(hamgr_rolling, recursive=true))
    fail_msg: "to change {{ item }}, stop hamgr on all hosts, edit each /etc/hamgr/hamgr.yaml, and start hamgr again; the guests keep running"
    quiet: true
  loop: [heartbeat, port]
  vars:
    hamgr_rolling: {heartbeat: {min_timeout: any, reboot_delay: any}}
    hamgr_was: "{{ (hamgr_old.content | default('') | b64decode | from_yaml) or {} }}"
  when: hamgr_certificate.stat.exists

# The installed hamgr validates the file, unless it is too old to have --check.
# The URLs of receivers can be secrets. Without them, the group hamgr needs the file to find a custom socket.
- name: Write the configuration
  ansible.builtin.template:
    src: hamgr.yaml.j2
    dest: /etc/hamgr/hamgr.yaml
    mode: "{{ '0600' if hamgr_has_secrets | bool else '0644' }}"
    validate: sh -c 'hamgr serve --help | grep -q -e --check || exit 0; hamgr serve --check --config %s'
  diff: "{{ ansible_diff_mode and not hamgr_has_secrets | bool and '://' not in hamgr_old.content | default('') | b64decode }}"
  vars:
    hamgr_has_secrets: "{{ hamgr_configuration.keys() | intersect(['alarms', 'inspector_url']) | length > 0 }}"
