# hamgr-dhcp configuration. Use the same file on all hosts, and validate it with "hamgr-dhcp check". After a change,
# restart the service on the passive host, run "hamgr move dhcp", and restart it on the other host.

# The server's address and prefix length. Clients and relays use this address. hamgr assigns it to the active host, so
# do not configure it yourself.
address: 10.0.0.53/24

# The interface that faces clients and relays, such as the guest bridge. It must have the same name on all hosts.
device: br0

# Defaults for all subnets. Each subnet can override them. Clients renew a lease after half of its duration.
lease: 12h
dns: [10.0.0.2, 10.0.0.3]
domain: example.org

subnets:
  # The subnet that contains the server's address serves directly connected clients.
  - net: 10.0.0.0/24
    ranges: [10.0.0.100-10.0.0.199]
    router: 10.0.0.1
    # Fixed addresses. They may be inside a range.
    reservations:
      - {mac: "52:54:00:12:34:56", address: 10.0.0.20}

  # Other subnets serve clients behind a relay, such as a router with "ip helper-address 10.0.0.53".
  - net: 10.1.0.0/16
    ranges: [10.1.1.0-10.1.7.255, 10.1.9.0-10.1.9.255]
    router: 10.1.0.1
    lease: 1h

# --- Rarely needed --------------------------------------------------------------------------------------------------

# The name used in hamgr commands, as in "hamgr protect dhcp".
#name: dhcp

# The TCP port for replication between the hosts. Each network function on a host needs its own port.
#port: 7500

# The socket of the local hamgr service (the "socket" key in hamgr.yaml).
#hamgr: /run/hamgr/hamgr.sock

# How long to wait for a ping response before leasing an address to a new client. 0s disables the ping.
#probe: 500ms

# The socket that "hamgr-dhcp leases" connects to.
#socket: /run/hamgr-dhcp/leases.sock
