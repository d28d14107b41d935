---
# Runs once, on the first host. If that host has failed, the others must not create their own clusters.
- name: Create the cluster
  when: hamgr_inviters | length == 0
  run_once: true
  block:
    - name: Verify that the first host is ready
      ansible.builtin.assert:
        that: inventory_hostname == hamgr_first
        fail_msg: "cannot create the cluster because {{ hamgr_first }} has failed; see the error above"
        quiet: true

    - name: Initialize the first node
      ansible.builtin.command:
        cmd: "hamgr cluster init --node {{ hamgr_self.name }} --addr {{ hamgr_self.addr }} -o json" # which prints no token
        creates: /var/lib/hamgr/identity/node.crt

    - name: Start hamgr on the first node
      ansible.builtin.service:
        name: hamgr
        enabled: true
        state: started

- name: Join the other hosts
  when: not hamgr_certificate.stat.exists and inventory_hostname != hamgr_host and not ansible_check_mode
  vars:
    hamgr_host: "{{ hamgr_inviters | first | default(hamgr_first) }}"
  block:
    - name: Wait for a leader
      ansible.builtin.command: hamgr manager list -o json
      register: hamgr_ready
      until: hamgr_ready.rc == 0 and (hamgr_ready.stdout | from_json).managers | selectattr('leader', 'defined') | list | length > 0
      retries: 30
      delay: 1
      changed_when: false
      delegate_to: "{{ hamgr_host }}"

    - name: Create a join token
      ansible.builtin.command: "hamgr token create {{ hamgr_self.name }} -o json"
      register: hamgr_token
      changed_when: true
      no_log: true
      delegate_to: "{{ hamgr_host }}"

    - name: Join the cluster
      ansible.builtin.command:
        cmd: "hamgr join --addr {{ hamgr_self.addr }} -"
        stdin: "{{ (hamgr_token.stdout | from_json).token }}" # Every user can see a command line.
        creates: /var/lib/hamgr/identity/node.crt
      no_log: true
      throttle: 4
      register: hamgr_joined
      failed_when: false

    - name: Report why the join failed
      ansible.builtin.fail:
        msg: "{{ hamgr_joined.stderr }}"
      when: hamgr_joined.rc | default(0) != 0

- name: Start hamgr
  ansible.builtin.service:
    name: hamgr
    enabled: true
    state: started
