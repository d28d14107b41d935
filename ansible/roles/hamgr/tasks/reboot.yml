---
- name: Check the variables
  ansible.builtin.assert:
    that: hamgr_reboot in ['needed', 'always']
    fail_msg: "hamgr_reboot is {{ hamgr_reboot }}; it must be needed or always"
    quiet: true

- name: Check whether the host needs a reboot
  ansible.builtin.script: "updates.sh {{ 'check' if hamgr_update | bool else 'installed' }} {{ 'qemu' if hamgr_update_qemu | bool else '' }}"
  register: hamgr_needs
  changed_when: false
  check_mode: false

- name: Show the reasons
  ansible.builtin.debug:
    msg: "{{ hamgr_needs.stdout_lines | select('match', 'needs: ') | list or ['no reboot is needed'] }}"

- name: Reboot the host
  when: (hamgr_reboot == 'always' or hamgr_needs.stdout is search('(?m)^needs. ')) and not ansible_check_mode
  block:
    - name: Wait until the cluster is healthy
      ansible.builtin.include_tasks: settled.yml

    - name: List the guests
      ansible.builtin.command: hamgr status --all -o json
      register: hamgr_guests_before
      changed_when: false

    - name: Record where the guests run
      ansible.builtin.set_fact:
        hamgr_here: "{{ hamgr_seen.node }}"
        hamgr_protected: "{{ hamgr_seen.protections | selectattr('phase', 'equalto', 'protected') | list }}"
        hamgr_exposed: >-
          {{ hamgr_seen.guests | default([]) | selectattr('node', 'equalto', hamgr_seen.node) | selectattr('running', 'defined') | selectattr('running')
          | map(attribute='domain') | difference(hamgr_seen.protections | map(attribute='domain') | list) }}
      vars:
        hamgr_seen: "{{ hamgr_guests_before.stdout | from_json }}"

    - name: Verify that the host runs no unprotected guests
      ansible.builtin.assert:
        that: hamgr_exposed | length == 0 or hamgr_reboot_unprotected | bool
        fail_msg: >-
          a reboot would stop {{ hamgr_exposed | join(', ') }} on {{ hamgr_here }}, which hamgr does not protect; protect them or shut them down,
          or pass -e hamgr_reboot_unprotected=true
        quiet: true

    - name: Drain and update the host
      block:
        - name: Drain the host
          ansible.builtin.command: "hamgr drain --until-restart --timeout {{ hamgr_patience | int }}s"
          changed_when: true

        - name: Install the updates
          ansible.builtin.script: "updates.sh install {{ 'qemu' if hamgr_update_qemu | bool else '' }}"
          when: hamgr_update | bool
      rescue:
        - name: Undrain the host
          ansible.builtin.command: "hamgr undrain {{ hamgr_here }}"
          changed_when: true

        - name: Report why the host was not rebooted
          ansible.builtin.fail:
            msg: "{{ ansible_failed_result.stderr | default('') }} {{ ansible_failed_result.stdout | default(ansible_failed_result.msg) }}"

    - name: Reboot and wait for the host
      ansible.builtin.reboot:
        reboot_timeout: "{{ hamgr_patience | int }}"
        boot_time_command: cat /proc/sys/kernel/random/boot_id && cut -d' ' -f22 /proc/1/stat # a container keeps its boot_id

    - name: Wait until the host has rejoined the cluster
      ansible.builtin.command: "hamgr status --wait --timeout {{ hamgr_patience | int }}s -o json"
      register: hamgr_back
      until: hamgr_back.rc != 5 # 5 means that hamgr has not started yet
      retries: 60
      delay: 2
      changed_when: false
      failed_when: hamgr_back.rc != 0

    - name: Move the guests back, one at a time
      ansible.builtin.command:
        argv: [sh, -c, 'hamgr move --yes --keep-home --timeout "$3" -- "$1" "$2" && hamgr status --wait --timeout "$3" -- "$1"', sh, "{{ item }}", "{{ hamgr_here }}", "{{ hamgr_patience | int }}s"]
      loop: >-
        {{ hamgr_protected | selectattr('primary', 'equalto', hamgr_here) | map(attribute='domain')
        | difference((hamgr_back.stdout | from_json).protections | selectattr('primary', 'equalto', hamgr_here) | map(attribute='domain') | list) | sort }}
      register: hamgr_returned
      when: not (hamgr_returned.rc | default(0)) # stop at the first failure
      changed_when: true

    - name: Wait until all guests are protected again
      ansible.builtin.include_tasks: settled.yml

    - name: Verify that no guest was lost or shut down
      ansible.builtin.assert:
        that: hamgr_missing | length == 0
        fail_msg: "after the reboot of {{ hamgr_here }}, these guests are not protected again: {{ hamgr_missing | join(', ') }}; see hamgr explain"
        quiet: true
      vars:
        hamgr_missing: >-
          {{ hamgr_protected | map(attribute='domain')
          | difference((hamgr_status.stdout | from_json).protections | selectattr('phase', 'equalto', 'protected') | map(attribute='domain') | list) }}
