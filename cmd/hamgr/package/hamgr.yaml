# hamgr configuration. All settings are optional, and the commented-out values are the defaults.
#
# To apply a change, run "hamgr config reload" or "systemctl reload hamgr". If that reports settings that need a
# restart, run this on one host at a time:
#   hamgr drain --until-restart && systemctl restart hamgr
# With only two hosts, the guests have no replica meanwhile, so a script must add --allow-no-replica=GUEST for each.
# A restart applies heartbeat.min_timeout and heartbeat.reboot_delay too. To change port or another heartbeat key,
# stop hamgr on all nodes, edit every file, and start hamgr again. Protected guests are unreachable meanwhile.

# --- Common settings ------------------------------------------------------------------------------------------------

# This host's address on a second network with separate switches, such as the guest network. It carries heartbeats,
# and replaces the management network while that is down. Use one subnet for all nodes.
#second_addr: ""

# Set this to false to use the second network for heartbeats only.
#second_path_fallback: true

# URL of an OPNFV Doctor inspector that receives alarms, such as http://10.0.0.9:12345. Use the same value on all
# nodes.
#inspector_url: ""

# Receivers of alarms, such as [{type: alertmanager, url: "http://10.0.0.9:9093"}]. The types are alertmanager, chat
# (Slack, Mattermost, Rocket.Chat, Google Chat), cloudevents, discord, doctor, doctor-southbound, mail, masakari,
# syslog, teams, vitrage and webhook. Use the same value on all nodes.
#alarms: []

# The action to take when a monitoring system reports a failing host, by event type, such as {compute.host.down:
# move}. "*" matches all other types. Use the same value on all nodes. The actions are:
#   "ignore" does nothing.
#   "warn" records an event and raises an alarm. This is the default.
#   "move" also drains the host, if its guests stay protected.
#   "dead" also fails the guests over without waiting for the host.
#host_events: {}

# Directory for the disks of replicas, and of guests that have failed over to this host.
#disk_dir: /var/lib/hamgr/disks

# Directories and devices that all hosts share under the same path, such as /dev/mapper/san. Only disks there can
# be protected with --overlay. NFS, SMB, CephFS, OCFS2 and GFS2 are detected automatically.
#shared_storage: []

# Risks that need no consent for any guest on this host (see "hamgr protect --accept"): clock, local-network,
# block-device, unencrypted, disk-locks or hooks.
#accept: []

# Bandwidth limit for all initial syncs from this host together, in MiB/s. Use 400 for 10 Gbit/s and 80 for 1 Gbit/s.
#sync_mib_per_s: 400

# How often to compare each replica's disks with the guest's (0s disables this), and the read rate in MiB/s.
#verify_interval: 720h0m0s
#verify_mib_per_s: 50

# The size limit of each guest's cache of recently sent pages, which are then sent as deltas. 0 disables the cache.
#delta_cache_mib: 256

# In checkpoint mode, the interval between checkpoints. In buffer mode, a checkpoint starts at most four times this
# long after the guest has sent a packet.
#epoch: 25ms

# The longest interval between checkpoints of a guest that sends no packets. After a failover, the guest repeats the
# work done since its last checkpoint.
#quiet_epoch: 1s

# --- Use the same values on every node-------------------------------------------------------------------------------

# Switches that send flows directly to the right guest of a scale group (see "hamgr scale share"), such as [{kind:
# openvswitch, address: "tcp:10.0.0.9:6653"}].
#switches: []

# The TCP and UDP port for all cluster traffic. Set it before you run "hamgr cluster init".
#port: 7400

# Encrypt the copies of guests' incoming packets with ESP. A host without ESP support then sends no copies. If false,
# copies are sent unencrypted to an arbitrary UDP port. Disable this only on a private or IPsec-protected network.
#encrypt_input: true

# Move guests and replicas away from a failed disk or guest network. Use the same value on all nodes.
#leave_failed_parts: true

# After a clean shutdown or reboot, a host's guests return to it when it has been healthy for this long. 0s turns that
# off. Use the same value on all nodes.
#return_after: 10m0s

# Failure detection.
#   "interval" is the time between heartbeats.
#   "timeout" is how long a host may be unreachable. hamgr adapts it to each host, up to four times this value.
#   "second_path_timeout" applies instead if the host still responds on second_addr.
#   "restart_grace" is how long the hamgr service may take to restart on a host that is up.
#   "min_timeout" is the outage that never causes a failover. Set it if the management network uses a bond.
#   "reboot_delay" is the additional wait before a failover that reboots a guest.
#heartbeat:
#  interval: 20ms
#  timeout: 250ms
#  second_path_timeout: 1s
#  restart_grace: 8s
#  min_timeout: 0s
#  reboot_delay: 5s

# How long a manager waits for the leader before it starts an election. Increase it for slow disks. If the leader's
# host is known to have failed, the election starts immediately.
#election_timeout: 500ms

# --- Advanced settings ----------------------------------------------------------------------------------------------

# These values are set when the host joins a cluster. Override them only for testing.
#node: ""
#addr: ""
#managers: {}
#cluster: hamgr

# TCP congestion control for the memory and disks that this host sends.
#   "auto" replaces CUBIC with BBR if the shortest round trip to the other host is at least 4 ms.
#   "host" always keeps the host's own.
#   "bbr" uses BBR for nearer hosts too. That is faster on a lossy link, but can starve other traffic.
#congestion_control: auto

# Directory for the Raft log. Its disk must not lose synced writes on power failure.
#data_dir: /var/lib/hamgr

# Directory for the host's certificate and keys.
#identity: /var/lib/hamgr/identity

# Unix socket for the command line and the local API.
#socket: /run/hamgr/hamgr.sock

# Directory for runtime state that must not survive a reboot. It must be on a tmpfs.
#run_dir: /run/hamgr

# Directory for replica state other than the guest's main memory. It must be on a tmpfs.
#memory_dir: /dev/shm/hamgr

# The libvirt connection URI.
#libvirt_uri: qemu:///system

# The minimum log level: debug, info, warn or error.
#log_level: info

# File that records the timing of each checkpoint, for debugging. Leave it empty to disable tracing.
#trace: ""
