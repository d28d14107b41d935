# The configuration of hamgr on this host. Nothing has to be set: a host that has joined a cluster (hamgr cluster init,
# hamgr join) knows all that it needs. The values below are the defaults. After a change: hamgr drain --until-restart &&
# systemctl restart hamgr. To change port or heartbeat, stop hamgr on all hosts, change all files, and start it again.

# --- Worth a look ---------------------------------------------------------------------------------------------------

# This host's address on a second network with switches of its own, such as the guests'. A host that is silent on the first
# network, and is heard there, is not given up at once.
#second_addr: ""

# Where alarms go, in the format of OPNFV Doctor, such as http://10.0.0.9:12345. Empty: nowhere. The same
# on every host.
#inspector_url: ""

# Others who are told of alarms, such as [{type: alertmanager, url: "http://10.0.0.9:9093"}]. The types are alertmanager, chat (Slack,
# Mattermost, Rocket.Chat, Google Chat), cloudevents, discord, doctor, doctor-southbound, mail, masakari, syslog, teams, vitrage and webhook. The
# same on every host.
#alarms: []

# What is done when a monitor says that a host fails, by the type of its event, such as {compute.host.down: move}. With ignore, nothing. With
# warn, people are told, in hamgr events and by an alarm. With move, its guests go to other hosts as well, if they are as safe there. With
# dead, they do not wait for the host to hand them over. "*" is for all other types. Without it, that is warn. The same on every host.
#host_events: {}

# The disks of replicas, and of guests that went on here after a failure. It needs room for them.
#disk_dir: /var/lib/hamgr/disks

# Directories and devices that all hosts reach under the same name, such as /dev/mapper/san. NFS, SMB, CephFS, OCFS2 and GFS2
# are recognised without it. Disks there are not copied.
#shared_storage: []

# What the first copy of a guest's memory may take of the network, in MiB/s. 400 is for 10 Gbit/s, 80 for 1 Gbit/s.
#sync_mib_per_s: 400

# How often hamgr compares each replica's disks with the guest's (0s: never), and how many MiB per second it reads.
#verify_interval: 720h0m0s
#verify_mib_per_s: 50

# In mode buffer, a quarter of the longest time that an answer of a guest waits for its checkpoint. In mode checkpoint, the time
# between two checkpoints.
#epoch: 25ms

# The longest time between two checkpoints of a guest that sends nothing. After a failover the guest does again what it has done since.
#quiet_epoch: 1s

# --- The same on every host -----------------------------------------------------------------------------------------

# Switches between clients and the guests of scale groups (hamgr scale share), such as
# [{kind: openvswitch, address: "tcp:10.0.0.9:6653"}]. They send flows straight to the guest that serves them.
#switches: []

# The TCP port for connections between the hosts, and the UDP port for heartbeats. Set it before hamgr cluster init.
#port: 7400

# With true, copies of the packets that go to a guest are encrypted (ESP), and a host that cannot do that sends none. With false, they
# are sent unencrypted, to any free UDP port. Only where nobody else is on the hosts' network, or IPsec protects it already.
#encrypt_input: true

# How the hosts watch each other: the time between two heartbeats; the silence after which a host is suspected, and the same for a
# host that is still heard at its second_addr; and how long hamgr may take to be started again on a host that lives.
#heartbeat:
#  interval: 20ms
#  timeout: 250ms
#  second_path_timeout: 1s
#  restart_grace: 8s

# How long a manager waits for the one that leads. More survives slower disks. When the host of that one is dead, nobody waits.
#election_timeout: 500ms

# --- Rarely needed --------------------------------------------------------------------------------------------------

# What the host was told when it joined. To change it here is for tests.
#node: ""
#addr: ""
#managers: {}
#cluster: hamgr

# What the managers have agreed on. On a disk that keeps what it has acknowledged.
#data_dir: /var/lib/hamgr

# The host's certificate and its keys.
#identity: /var/lib/hamgr/identity

# The command line talks to hamgr here.
#socket: /run/hamgr/hamgr.sock

# What ends with a reboot. On a tmpfs.
#run_dir: /run/hamgr

# What replicas need beside their memory. On a tmpfs.
#memory_dir: /dev/shm/hamgr

# Where this host's guests are.
#libvirt_uri: qemu:///system

# The least severe level that the daemon logs: debug, info, warn or error.
#log_level: info

# A file for the moments of each checkpoint, to look into problems. Empty: none.
#trace: ""
