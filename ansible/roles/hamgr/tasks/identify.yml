---
# Names are resolved on the control node: a host may resolve its own name to loopback, or may be down.
- name: Find the host's name and addresses
  ansible.builtin.set_fact:
    hamgr_self:
      host: "{{ inventory_hostname }}"
      name: "{{ hamgr_node }}"
      addr: "{{ hamgr_resolved | select('in', hamgr_own) | first | default('') }}"
      addrs: "{{ hamgr_resolved + hamgr_own }}"
  vars:
    hamgr_own: "{{ ansible_facts.all_ipv4_addresses | default([]) + ansible_facts.all_ipv6_addresses | default([]) }}"
    hamgr_resolved: "{{ lookup('pipe', [ansible_playbook_python, '-c', hamgr_resolve, hamgr_addr] | map('quote') | join(' ') ~ ' 2>/dev/null || true') | split }}"
    hamgr_resolve: "import socket, sys; print(*[a for _, a in sorted({(i[0], i[4][0]) for i in socket.getaddrinfo(sys.argv[1], 0)})])"
