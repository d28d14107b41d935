---
# hamgr does that after hamgr unprotect. The shared images are half old and half new until then.
# People keep files there, too: made-by-hamgr lists hamgr's. Versions that made no list may have made any.
- name: Wait until what guests have written is merged into their disks on shared storage
  ansible.builtin.shell: >-
    test ! -d /var/lib/hamgr/disks || find /var/lib/hamgr/disks -name '*.qcow2'
    -execdir sh -c 'test ! -e made-by-hamgr || grep -qxF "${1#./}" made-by-hamgr' sh {} ';' -print
  register: hamgr_overlays
  until: hamgr_overlays.rc == 0 and hamgr_overlays.stdout == ''
  retries: "{{ hamgr_patience | int // 2 }}"
  delay: 2
  changed_when: false
  check_mode: false

# hamgr's notes of definitions have the names of UUIDs.
- name: Look for disks that guests may run from
  ansible.builtin.find:
    paths: /var/lib/hamgr/disks
    excludes: "????????-????-????-????-????????????"
    recurse: true
  register: hamgr_disks

- name: Stop hamgr
  ansible.builtin.service:
    name: hamgr
    enabled: false
    state: stopped
  register: hamgr_stopped
  failed_when: hamgr_stopped is failed and 'not find' not in hamgr_stopped.msg

- name: Remove the package on Debian
  ansible.builtin.apt:
    name: "hamgr{{ '-witness' if hamgr_witness | bool else '' }}"
    state: absent
    purge: true
  when: ansible_facts.os_family == "Debian"

- name: Remove the package on others
  ansible.builtin.package:
    name: "hamgr{{ '-witness' if hamgr_witness | bool else '' }}"
    state: absent
  when: ansible_facts.os_family != "Debian"

# By name: disks of guests and files of people may be beside it.
- name: Remove what hamgr has written
  ansible.builtin.command: >-
    rm -rfv /etc/hamgr/hamgr.yaml /run/hamgr /dev/shm/hamgr /var/lib/hamgr/raft /var/lib/hamgr/node-id /var/lib/hamgr/failovers.json /var/lib/hamgr/guests.json /var/lib/hamgr/settings.yaml /var/lib/hamgr/address.yaml
    /var/lib/hamgr/second-addrs.json /var/lib/hamgr/released
    /var/lib/hamgr/disks/definitions {{ hamgr_identity | map('regex_replace', '^', '/var/lib/hamgr/identity/') | join(' ') }}
  register: hamgr_written
  changed_when: hamgr_written.stdout | default('') | length > 0
  vars:
    hamgr_identity: [authority.crt, authority.key, node.crt, node.key, heartbeat.key, host.key, tokens.json, tokens.json.lock, cluster.yaml]

- name: Remove directories that are empty now
  ansible.builtin.command: find /var/lib /etc ( -path '/var/lib/hamgr*' -o -path '/etc/hamgr*' ) -depth -type d -empty -print -delete
  register: hamgr_empty
  changed_when: hamgr_empty.stdout | default('') | length > 0

- name: Find copies of the package
  ansible.builtin.find:
    paths: /var/cache
    patterns: "hamgr[-_]*.deb,hamgr-*.rpm"
  register: hamgr_packages

- name: Remove them
  ansible.builtin.file:
    path: "{{ item.path }}"
    state: absent
  loop: "{{ hamgr_packages.files }}"
  loop_control:
    label: "{{ item.path }}"

- name: Say where disks are left
  ansible.builtin.debug:
    msg: "guests have disks in /var/lib/hamgr/disks: shut them down, move the files to where you keep images, and change their definitions"
  when: hamgr_disks.matched > 0
