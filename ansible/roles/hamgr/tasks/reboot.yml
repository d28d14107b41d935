---
- name: Find out what the host needs
  ansible.builtin.import_tasks: needs.yml

- name: Show the reasons
  ansible.builtin.debug:
    msg: "{{ hamgr_host.reasons or ['no reboot is needed'] }}"

- name: Reboot the host
  when: hamgr_host.reboots | bool and not ansible_check_mode
  block:
    - name: Wait until the cluster is healthy
      ansible.builtin.include_tasks: settled.yml
      vars:
        hamgr_stranded: "{{ (hamgr_first_status.stdout | from_json | hamgr.hamgr.reboot_step).stranded }}"

    - name: List the guests
      ansible.builtin.command: hamgr status --all -o json
      register: hamgr_guests_before
      until: hamgr_guests_before.rc == 0 and (not hamgr_rolling | bool or (hamgr_guests_before.stdout | from_json | hamgr.hamgr.reboot_step).rolling)
      retries: 30
      delay: 2
      changed_when: false

    # A guest may be here only because it is waiting to return to an earlier host, so the earlier record wins.
    - name: Record where the guests run
      ansible.builtin.set_fact:
        hamgr_here: "{{ hamgr_seen.node }}"
        hamgr_step: "{{ hamgr_seen | hamgr.hamgr.reboot_step }}"
        hamgr_protected: "{{ hamgr_seen.protections | selectattr('phase', 'equalto', 'protected') | list }}"
        hamgr_origins: >-
          {{ hamgr_seen.protections | selectattr('phase', 'equalto', 'protected') | selectattr('primary', 'equalto', hamgr_seen.node) | list
          | items2dict(key_name='domain', value_name='primary')
          | combine(ansible_play_hosts_all | map('extract', hostvars) | selectattr('hamgr_origins', 'defined') | map(attribute='hamgr_origins') | list) }}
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

    - name: Keep guests away from hosts where they would find no backup host
      ansible.builtin.include_tasks: move.yml
      vars:
        hamgr_moves: "{{ hamgr_step.detours }}"
      when: hamgr_step.detours | length > 0 and not hamgr_reboot_solo | bool

    - name: Ask the leader which guests would stay
      ansible.builtin.command: "hamgr drain --dry-run {{ '--until-restart' if hamgr_reboot_solo | bool else '' }} -o json"
      register: hamgr_planned
      until: hamgr_planned.rc == 0
      retries: 5
      delay: 2
      changed_when: false

    - name: Choose how to drain the host
      ansible.builtin.set_fact:
        hamgr_staying: "{{ (hamgr_planned.stdout | from_json).plan | default([]) | selectattr('stays', 'defined') | rejectattr('off', 'defined') | list }}"
        hamgr_drain_flags: "{{ hamgr_planned.stdout | from_json | hamgr.hamgr.reboot_drain_flags(hamgr_reboot_solo | bool) }}"

    # A guest is expected to lose its replica if only this host has a new enough QEMU for it.
    - name: Verify that the host can be drained
      ansible.builtin.assert:
        that: hamgr_reboot_solo | bool or hamgr_staying | map(attribute='domain') | difference(hamgr_step.exposed) | length == 0
        fail_msg: >-
          {{ hamgr_here }} was not rebooted: {{ hamgr_staying | map(attribute='stays') | join('; ') }};
          fix that, or pass -e hamgr_reboot_solo=true
        quiet: true

    - name: Ask the leader for the plan of that drain
      ansible.builtin.command:
        argv: "{{ ['hamgr', 'drain', '--dry-run', '-o', 'json'] + hamgr_drain_flags }}"
      register: hamgr_shown
      until: hamgr_shown.rc == 0
      retries: 5
      delay: 2
      changed_when: false

    - name: Record the plan
      ansible.builtin.set_fact:
        hamgr_plan: "{{ (hamgr_shown.stdout | from_json).plan | default([]) }}"
        hamgr_consent_flags: "{{ hamgr_shown.stdout | from_json | hamgr.hamgr.reboot_consent_flags }}"

    - name: Show the plan
      ansible.builtin.debug:
        msg:
          plan: "{{ hamgr_plan }}"
          warnings: "{{ hamgr_shown.stderr_lines }}"
          limits: a guest waits if it would suffer more than this plan announces

    # An update cannot be undone. Before this host gives up the old QEMU, the new one must have accepted the guests.
    - name: Drain and update the host
      vars:
        hamgr_proves: "{{ hamgr_step.behind and hamgr_host.qemu | length > 0 and not hamgr_reboot_solo | bool }}"
      block:
        # Only an ordinary drain waits until the guests' disks are seeded on their next hosts.
        - name: Drain the host
          ansible.builtin.command:
            argv: "{{ ['hamgr', 'drain', '--yes', '--timeout', hamgr_patience | int ~ 's', '-o', 'json'] + hamgr_drain_flags + hamgr_consent_flags }}"
          register: hamgr_drained
          changed_when: true

        - name: Let the host return to service after its reboot
          ansible.builtin.shell: >-
            hamgr undrain {{ hamgr_here | quote }} && hamgr drain --until-restart --yes --timeout {{ hamgr_patience | int }}s
            {{ hamgr_consent_flags | map('quote') | join(' ') }}
          changed_when: true
          when: not hamgr_reboot_solo | bool

        - name: Verify that the guests are protected without this host
          ansible.builtin.assert:
            that: hamgr_unexpected | length == 0
            fail_msg: >-
              {{ hamgr_here }} was not updated, because no other host accepted a replica of {{ hamgr_unexpected | join(', ') }};
              see hamgr explain and hamgr events, or pass -e hamgr_reboot_solo=true to update it anyway
            quiet: true
          vars:
            hamgr_unexpected: "{{ (hamgr_drained.stdout | from_json).not_protected | default([]) | difference(hamgr_step.exposed) }}"
          when: hamgr_proves | bool

        - name: Install the updates
          ansible.builtin.script: "updates.sh install {{ 'qemu' if hamgr_with_qemu | bool else '' }}"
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
      until: >- # 5 means that hamgr has not started yet
        hamgr_back.rc != 5 and
        (hamgr_back.rc != 0 or not hamgr_rolling | bool or (hamgr_back.stdout | from_json | hamgr.hamgr.reboot_step).rolling)
      retries: 60
      delay: 2
      changed_when: false
      failed_when: hamgr_back.rc != 0

    - name: Decide which guests can move back
      ansible.builtin.set_fact:
        hamgr_returns: "{{ hamgr_back.stdout | from_json | hamgr.hamgr.reboot_returns(hamgr_origins) }}"

    - name: Move the guests back
      ansible.builtin.include_tasks: move.yml
      vars:
        hamgr_moves: "{{ hamgr_returns.moves }}"

    - name: Show the guests that cannot move back yet
      ansible.builtin.debug:
        msg: >-
          not moved back until a second host has the new QEMU: {{ hamgr_returns.waiting | join(', ') }};
          if this run updates no other host, run hamgr balance after the next update
      when: hamgr_returns.waiting | length > 0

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
