---
- name: Read the current configuration
  ansible.builtin.slurp:
    src: /etc/hamgr/hamgr.yaml
  register: hamgr_old
  failed_when: false

# Hosts with different timeouts could both believe that they own a guest.
- name: Reject settings that cannot change in a rolling restart
  ansible.builtin.assert:
    that: (hamgr_was[item] | default({}, true)) == (hamgr_configuration[item] | default({}, true))
    fail_msg: "to change {{ item }}, stop hamgr on all hosts, edit each /etc/hamgr/hamgr.yaml, and start hamgr again; the guests keep running"
    quiet: true
  loop: [heartbeat, port]
  vars:
    hamgr_was: "{{ (hamgr_old.content | default('') | b64decode | from_yaml) or {} }}"
  when: hamgr_certificate.stat.exists

# The installed hamgr validates the file, unless it is too old to have --check.
- name: Write the configuration
  ansible.builtin.template:
    src: hamgr.yaml.j2
    dest: /etc/hamgr/hamgr.yaml
    mode: "0644"
    validate: sh -c 'hamgr serve --help | grep -q -e --check || exit 0; hamgr serve --check --config %s'
