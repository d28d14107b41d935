---
# Carries out hamgr_moves, a list of guests and their destinations, and stops at the first failure.
- name: Move the guests, one at a time
  ansible.builtin.command:
    argv:
      - sh
      - -c
      - 'hamgr move --yes --keep-home --timeout "$3" -- "$1" "$2" && hamgr status --wait --timeout "$3" -- "$1"'
      - sh
      - "{{ item.guest }}"
      - "{{ item.to }}"
      - "{{ hamgr_patience | int }}s"
  loop: "{{ hamgr_moves }}"
  register: hamgr_moved
  when: not (hamgr_moved.rc | default(0))
  changed_when: true
