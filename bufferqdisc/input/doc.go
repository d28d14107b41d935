// Package input is the input handler of NFV-REL 002, clause 6.3.3. It keeps a failover from losing what
// the network sends to the guest.
//
// The Mirror on the primary copies each packet for the guest to the backup. There the Recorder keeps the
// copy until a checkpoint contains the packet. After a failover the restored guest gets the copies first,
// in order, and then live traffic.
//
//	PRIMARY                                       BACKUP
//	bridge --> tap's egress --> tap --> guest     socket --> [copies] ------------.
//	              `- copy --> VXLAN ================^                             +--> standby's tap
//	                                              bridge --> [flooded], [live] ---'
//
// Start with mirror.go for the primary, and recorder.go for the backup host.
//
//	copying      source.go, account.go, budget.go, pause.go, keeptap.go
//	the tunnel   tunnel*.go, wire.go
//	encryption   esp*.go, xfrmsocket.go, nftables.go
//	recording    recording.go, log.go, listen.go, readpackets.go
//	replaying    replay.go
//	cleaning up  clear.go
//
// # The copy
//
// A filter on the egress of the guest's tap clones each packet into a tunnel device (bpf-helpers(7),
// bpf_clone_redirect). A filter of that device numbers the copy: WIRE.md. The kernel does all this before
// the tap gets the packet. So what the guest can have seen is on its way to the backup, however busy this
// process is. Copies that were made by a Go program on a busy host left 11 ms later in the median, and
// 180 ms at worst. When the tunnel is full or the backup dead, the guest notices nothing.
//
// # While the guest stands still
//
// QEMU takes a packet from each queue of a tap whose guest stands still, and may throw it away. So the Mirror holds what
// comes from before the guest is stopped until it runs again. It does so also where nothing is copied.
//
// # When a copy is dropped
//
// A packet in the tap's queue is not in the guest's memory, and so in no checkpoint. The kernel counts
// what was read from the tap, and the filter what it has seen; type account compares the two, and finds
// out which packets the guest has. The counters are read just before the guest is stopped, so those
// packets are in the checkpoint. What the guest takes in the moment between the two is kept for one
// checkpoint longer, and may be delivered twice, as networks do.
//
// A copy is dropped only when the next checkpoint has been committed, too. At the commit the guest's
// answers exist only in the primary's output buffer, and after their release perhaps only in a queue of
// a dying host. So if the host dies within an epoch of an answer, the guest gets the request again, and
// answers again.
//
// # The live window
//
// A packet that is sent to a dead host reaches nobody there. But a switch that has lost the link to the
// host floods what it has for the guest, also to the backup. The backup's bridge would drop it, as it has
// learned that the guest is elsewhere. So the Recorder listens at the ports of the bridge. It drops what it
// has recorded there after the next checkpoint but one, which shows that the primary is alive.
// After a failover it sends the rest to the standby's tap, whose filters see it as they see live traffic.
//
// It does not listen where it would receive more than the guest may get: at bridges that do not learn by
// themselves or know VLANs, at isolated ports, and for guests with libvirt's filters. There the packets of
// the live window are lost. So are packets of other guests on the backup.
//
// # When only the guest's process dies
//
// Then no link goes down, and the network sends to the old host until it learns of the new one. The tap
// would end with the process. So the Mirror has the tap's file open as well: the tap stays, what comes is
// copied, and the restored guest gets it late.
//
// # When this process dies
//
// On the primary, the filter stays and copies into the tunnel; packets that were held pass again. On the
// backup, the copies are lost with the process. No guest loses its network.
//
// # What is not promised
//
// Large TCP segments are not copied if the caller asks for that; see Mirror.OmitBulk.
//
// An answer over UDP is lost if the guest took longer than an epoch for it, and the host dies after the
// commit and before the release. Over TCP the guest sends it again.
//
// Packets beyond the budget of the guest or the host are counted, but not copied; see budget.go.
//
// There are limits in packets and bytes: over them the oldest copies are dropped and counted. The tunnel is
// UDP: what the management network loses is counted, and not sent again. Packets are lost that were still in
// a device queue of the dying host, and packets that a switch sent there before it noticed.
package input
