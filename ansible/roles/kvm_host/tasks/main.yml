---
- name: Install libvirt and QEMU
  ansible.builtin.package:
    name: "{{ kvm_host_packages[ansible_facts.os_family] }}"
    state: present

- name: Enable and start libvirt
  ansible.builtin.service:
    name: "{{ item }}"
    enabled: true
    state: started
  loop: "{{ kvm_host_services[ansible_facts.os_family] }}"
