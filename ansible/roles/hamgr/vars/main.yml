---
# The keys of hamgr_settings, and the kinds of their values. A test of hamgr compares them with its own, and says what has to be here.
hamgr_kinds:
  accept:
    - text
  addr: text
  alarms:
    - ca_file: text
      fenced: switch
      from: text
      to: text
      token_file: text
      type: text
      url: text
  cluster: text
  congestion_control: text
  data_dir: text
  delta_cache_mib: number
  disk_dir: text
  election_timeout: time
  encrypt_input: switch
  leave_failed_parts: switch
  epoch: time
  heartbeat:
    interval: time
    min_timeout: time
    reboot_delay: time
    restart_grace: time
    second_path_timeout: time
    timeout: time
  host_events:
    '*': text
  identity: text
  inspector_url: text
  libvirt_uri: text
  log_level: text
  managers:
    '*': text
  memory_dir: text
  node: text
  port: number
  quiet_epoch: time
  return_after: time
  run_dir: text
  second_addr: text
  second_path_fallback: switch
  shared_storage:
    - text
  socket: text
  switches:
    - address: text
      ca: text
      certificate: text
      key: text
      kind: text
  sync_mib_per_s: number
  trace: text
  verify_interval: time
  verify_mib_per_s: number

# The settings that say where the files of guests and replicas are.
hamgr_directories: [data_dir, disk_dir, memory_dir, run_dir]

# What restart.yml has found out about the running daemon.
hamgr_upgraded: "{{ '/usr/bin/hamgr' in hamgr_newer.stdout_lines }}"
hamgr_need_restart: "{{ (hamgr_reloaded.stdout | from_json).need_restart if hamgr_reloaded.rc | default(1) == 0 else [] }}"

# What an inventory can set. Almost the same name is a typing error.
hamgr_variables: [hamgr_package, hamgr_group, hamgr_node, hamgr_addr, hamgr_managers, hamgr_witness, hamgr_settings, hamgr_patience, hamgr_nodes,
                  hamgr_guests, hamgr_guests_prune, hamgr_reboot, hamgr_reboot_unprotected, hamgr_reboot_solo, hamgr_update, hamgr_update_qemu]
