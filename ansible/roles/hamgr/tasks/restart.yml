---
# The socket's timestamp is the start time of the running daemon.
- name: Check whether the binary or the configuration has changed
  ansible.builtin.command: find /usr/bin/hamgr /etc/hamgr/hamgr.yaml -newercm /run/hamgr/hamgr.sock
  register: hamgr_newer
  changed_when: false
  check_mode: false
  failed_when: hamgr_newer.rc != 0 and not ansible_check_mode

# An invalid file ends the play. After any other failure, hamgr is restarted. During an upgrade, the old daemon may reject
# settings that the new program has already validated.
- name: Reload the configuration
  ansible.builtin.command: hamgr config reload -o json
  register: hamgr_reloaded
  when: >-
    '/etc/hamgr/hamgr.yaml' in hamgr_newer.stdout_lines and not ansible_check_mode
  changed_when: hamgr_reloaded.rc == 0 and (hamgr_reloaded.stdout | from_json).applied | length > 0
  failed_when: >-
    not hamgr_upgraded | bool and hamgr_reloaded.rc == 1 and hamgr_reloaded.stdout | length > 0 and
    (hamgr_reloaded.stdout | from_json).error.detail | default('') == 'invalid-config'

- name: Restart hamgr
  when:
    - hamgr_newer.stdout | length > 0 and not ansible_check_mode
    - hamgr_upgraded | bool or hamgr_reloaded.rc != 0 or hamgr_need_restart | length > 0
  block:
    - name: Wait until the cluster is healthy
      ansible.builtin.include_tasks: settled.yml

    # A drain takes the guests off their own images, so an upgrade has none, unless the guests' files are to be elsewhere.
    - name: Move the host's guests away
      when: not hamgr_upgraded | bool or hamgr_need_restart | intersect(hamgr_directories) | length > 0
      block:
        - name: Ask the leader for the plan of the drain
          ansible.builtin.command: hamgr drain --until-restart --dry-run -o json
          register: hamgr_shown
          until: hamgr_shown.rc == 0
          retries: 5
          delay: 2
          changed_when: false

        - name: Drain the host
          ansible.builtin.command:
            argv: "{{ ['hamgr', 'drain', '--until-restart', '--yes'] + hamgr_shown.stdout | from_json | hamgr.hamgr.reboot_consent_flags }}"
          changed_when: true
      rescue:
        - name: Undrain the host
          ansible.builtin.command: "hamgr undrain {{ (hamgr_status.stdout | from_json).node }}"
          changed_when: true

        - name: Report why hamgr was not restarted
          ansible.builtin.fail:
            msg: "{{ ansible_failed_result.stderr | default(ansible_failed_result.msg) }}"

    - name: Restart the service
      block:
        - name: Ask systemd to restart hamgr
          ansible.builtin.service:
            name: hamgr
            state: restarted
      rescue:
        - name: Read why hamgr did not start
          ansible.builtin.command: journalctl --unit hamgr --lines 20 --output cat
          register: hamgr_journal
          changed_when: false

        - name: Report why hamgr did not start
          ansible.builtin.fail:
            msg: "{{ hamgr_journal.stdout_lines }}"

    - name: Wait until all guests are protected again
      ansible.builtin.include_tasks: settled.yml
