// Package detector says which hosts are alive.
//
// Nodes send each other small UDP heartbeats (20 ms apart by default) that also carry whom the
// sender suspects. Two nodes without a guest to protect send each other fewer (Peer.Idle). From what arrives, and from what the kernels
// in between answer, each node makes a state per peer: alive, silent, process-down (package
// judge, which is pure; this package is its sockets and its clock).
//
// ProcessDown is a host whose kernel answers a heartbeat with ICMP port unreachable
// (RFC 1122, 3.2.2.1 and 4.1.3.3): the sender itself is gone, the host and what else
// runs on it are not. It is suspected only after ProcessGrace, time to be restarted.
// To see these answers each peer has a connected socket: Linux reports them there as
// ECONNREFUSED (udp(7)). A kernel limits how many it sends (one a second for each
// destination, icmp_ratelimit in icmp(7)), hence refusalFresh, and refusalPause for one that
// is killed again right after its restart. The kernel closes the listening socket of a killed
// process first, see openHigh. If an ICMP error is overdue, a TCP reset replaces it (knock.go).
//
// How long a peer may be silent follows from how regular it was: four times the widest
// recent gap between its heartbeats, within Floor and Timeout (judge.Table.SetFloor). A machine that is so
// busy that gaps of more than half the Timeout are usual has up to four times the Timeout. A vote that
// changes is sent at once. No peer is suspected before Config.MinTimeout.
//
// Heartbeats get an occasional reply, so that they pass a firewall that is reloading (reply.go). Datagrams from
// other addresses than the peers' have a socket of their own, so that they cannot displace heartbeats (strangers.go).
//
// A node that does not hear another may itself be the one that is cut off. So no node acts on its
// own suspicion: Suspected asks for a majority of the voters. A node that hears nobody suspects
// itself.
// The packet is laid out in packet.go. It is authenticated with the cluster's
// key, and not encrypted.
//
// Goroutines: Run owns a reader for each listening socket, and the ticker that
// sends and judges; all have ended when Run returns. A Process owns one, which ends
// with the process or with Close.
package detector
