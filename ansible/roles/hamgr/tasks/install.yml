---
- name: Copy the package to the host
  ansible.builtin.copy:
    src: "{{ hamgr_file }}"
    dest: "/var/cache/{{ hamgr_package | basename }}"
    mode: "0644"
  register: hamgr_copied

# The running daemon is not restarted until restart.yml.
- name: Install the package (Debian)
  ansible.builtin.apt:
    deb: "/var/cache/{{ hamgr_package | basename }}"
  when: ansible_facts.os_family == "Debian" and not (ansible_check_mode and hamgr_copied is changed)

- name: Install the package (other distributions)
  ansible.builtin.package:
    name: "/var/cache/{{ hamgr_package | basename }}"
    state: present
    disable_gpg_check: true
  when: ansible_facts.os_family != "Debian" and not (ansible_check_mode and hamgr_copied is changed)
