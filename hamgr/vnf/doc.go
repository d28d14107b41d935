// Package vnf replicates the state of a server to a second host. If the first host fails, the second continues with
// every entry whose effects a client could have seen.
//
// It is meant for programs that keep sessions in memory and use UDP, such as DHCP, RADIUS, TURN and SIP servers, and
// for network functions that read packets from a TUN device. TCP connections live in the kernel, and are lost with the
// host. A reply is sent as soon as the second host has all the state that it depends on, which adds about one network
// round trip.
//
// # State
//
// The state is a struct with one [Table] for each kind of entry. Tables are accessed in a [Turn], which is a
// transaction: the handling of one packet, or one call of [Function.Do]. Only one turn runs at a time, so a turn needs
// no locks, but it must not block.
//
//	type Sessions struct {
//		byUser vnf.Table[string, Session]
//	}
//
//	err := f.Do(func(t vnf.Turn) { s.byUser.Put(t, user, session) })
//	if err == nil {
//		conn.WriteTo(answer, from) // the backup has the session by now
//	}
//
// A network function implements [Handler] instead, and replies with [Turn.Send].
//
// # Two hosts
//
// The same program runs on two or more hosts. The instance that serves is the master, and the one that holds a copy is
// the backup. In a hamgr cluster, call [Join] instead of [New] and run "hamgr protect NAME", and hamgr assigns these
// roles. docs/functions/servers.md contains a complete program and shows how to run it.
//
// Without hamgr, your own cluster manager must give each instance an [Order] with a higher generation than all earlier
// ones, and must make sure that a failed host is really down. These two orders form a pair, if they are given within
// ten seconds of each other:
//
//	f.Obey(vnf.Order{Generation: 1, Role: vnf.Master, Backup: "10.0.0.2:7500"}) // on 10.0.0.1
//	f.Obey(vnf.Order{Generation: 1, Role: vnf.Backup})                          // on 10.0.0.2
//
// [Config.Report] is called when the copy is complete. If 10.0.0.1 fails, give 10.0.0.2 the order {Generation: 2, Role:
// vnf.Master}; it reports when it is serving. If the backup fails, replies are held until the master receives an order
// with another backup, or with none.
//
// A master that cannot reach its backup stops replying when its lease expires, and the backup waits for that lease
// before it serves. A master that learns of a newer generation stops permanently. The hosts' clocks must run at the
// same rate, but need not be synchronized.
//
// # Modes
//
// In [Buffer] mode, the master sends the changed entries to the backup. In [Replay] mode, it sends the packets, and the
// backup runs the handler on them again. If the result differs, the backup rejects the log and names the entry. Use
// Replay if a packet is smaller than the changes that it causes.
//
// # Testing
//
// State outside the tables is lost in a failover. [Check] finds such state:
//
//	func TestSurvives(t *testing.T) {
//		vnf.Check(t, func() vnf.Handler { return &NAT{Outside: outside} }, packets)
//	}
//
// # Upgrades
//
// Upgrade the backup first, fail over to it, and then upgrade the other host. If the types of a table have changed, the
// new version must translate the old entries with [Convert]. A backup that does not know a table's types rejects the
// log and keeps its own entries, and both instances report the reason.
//
// # Limits
//
// While more than 65,536 replies or 16 MiB of changes are waiting for the backup, packets are dropped and Do returns
// [ErrBusy]. One turn can change at most 16 MiB. If both hosts fail, the state is lost.
//
// # Goroutines
//
// Turns run in the callers' goroutines. A Function has a watchdog goroutine and, if it has a listener, one that accepts
// connections. A master with a backup has one that manages the replication and one that reads the acknowledgements. A
// backup has one that reads the log. Join adds two for the connection to hamgr. [Function.Close] stops them all.
//
// # Source files
//
// Start with function.go, and then read handle.go.
//
//	state           table.go, turn.go, layout.go, encoding.go, changes.go, upgrade.go
//	the master      lead.go, master.go, initialsync.go, acks.go, output.go
//	the backup      backup.go, apply.go
//	the connection  log*.go, peertls.go
//	roles           order.go, report.go, join.go, hostlink.go
package vnf
