---
- name: Check the inventory
  ansible.builtin.include_tasks: check.yml
  when: not (hamgr_checked | default(false))

- name: Install the package
  ansible.builtin.include_tasks: install.yml
  when: hamgr_package | length > 0

- name: Write the configuration
  ansible.builtin.include_tasks: configure.yml

- name: Create or join the cluster
  ansible.builtin.include_tasks: join.yml

- name: Ensure that there are enough managers
  ansible.builtin.include_tasks: managers.yml
  when: inventory_hostname == ansible_play_hosts | first and not ansible_check_mode
