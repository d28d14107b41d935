# hamgr-nat configuration. Use the same file on all hosts, and validate it with "hamgr-nat check".

# The NAT's address and prefix length, and its interface. Internal hosts use this address as their gateway, and the
# external router uses it as the next hop for the external address. hamgr assigns it to the active host.
address: 192.0.2.10/24
device: br0

# The external address of translated packets. Do not assign it to any host.
outside: 198.51.100.7

# The networks to translate. Traffic between them is not translated.
inside: [10.0.0.0/8]

# --- Rarely needed --------------------------------------------------------------------------------------------------

# The name used in hamgr commands, as in "hamgr protect nat".
#name: nat

# What to replicate. "buffer" sends the changed mappings, and "replay" sends the packets for the other host to
# process.
#mode: buffer

# The TCP port for replication between the hosts. Each network function on a host needs its own port.
#port: 7501

# The socket of the local hamgr service (the "socket" key in hamgr.yaml).
#hamgr: /run/hamgr/hamgr.sock

# The TUN interface through which the program receives packets.
#tun: nat0
