// Package sim runs hamgr's decisions against simulated hosts, networks, clocks and guests.
//
// A Schedule is a set-up and a list of faults; one seed draws one schedule, and everything
// that happens follows from it: no goroutine, no clock, no map order. Run plays it in
// virtual time and checks the invariants of ARCHITECTURE.md at every step; then it ends
// the faults and checks that every guest that can be served is served and protected
// again. Search plays many; Shrink makes one that fails small; Tell tells what happened in
// it. Command campaign is these for people: make sim SEEDS=n, make sim SEEDS=1 SEED=s.
//
// Mutants are mistakes that can be built in. That each is found is what says that nothing
// found means something. What two or three faults close together are needed for,
// drawTakeover draws.
//
// Every seventh seed shuts down one, several or all hosts cleanly (shutdown.go), also with other faults, only two
// hosts, five managers or a witness. Any majority of the managers must start the site again, and it must end with as
// many managers as it had. Without other faults, no host may wait in vain for the handover of votes, and the hosts that
// stay must keep a quorum. The following shares are those of the remaining seeds.
//
// Every tenth seed changes the managers while hosts are away (membership.go). All runs check that a live majority
// elects a leader, and that every live host rejoins.
//
// All runs check the manual's outage limits for each fault that meets a healthy cluster (availability.go), and that a
// guest runs again if a healthy host has its writes (progress.go). Another tenth injects just one fault, and so tests
// the real detector and decisions. Firewalls, slow links, stalled replicas and the OOM killer are only modelled
// (degrade.go), so test/chaos has to show that real hosts behave like the model.
//
// A third tenth drains a host or moves a guest, and adds faults while its disks are seeded (seed.go). Every drain must end,
// and without such a fault it must end as the leader has predicted (plan.go).
//
// A fourth tenth makes a guest leave its host while a host flushes or resumes slowly, or has lost libvirt (impair.go).
// A third of the schedules with random faults get such impairments, or planned restarts (restart.go), at any time.
//
// One seed in fifty breaks disks and cables, makes cables flap, or reboots the switch (parts.go). A guest must leave a
// failed part for a healthy host, and must not move otherwise (rescue.go).
//
// One seed in twenty-five has a fault that ends by itself, or a false symptom. In these runs and in those with a single
// fault, no guest may be worse off than an unprotected twin (twin.go).
//
// One seed in fifty limits planned work by the operator's consent, and has guests whose moves always fail (consent.go).
// No guest may suffer more than was accepted, and every other guest must leave a drained host.
//
// One seed in fifty cuts the power of all hosts at one step of a failover (rack.go), and replicas lose their
// unflushed writes (flush.go). The guest must boot with every acknowledged write, or after a stall wait for an operator.
//
// One seed in a hundred lets a step of a failover, a move or a start hang on a live host (progress.go), also after the
// guest was stopped or released (power.go). The guest must run again while the hang lasts, unless QEMU has loaded it.
//
// Separate schedules give a guest in restart mode a distant backup host, so that its output is released late (distant.go).
// None of it may leave once the guest has been heard from another host.
//
// Other separate schedules reboot the hosts in turn (failback.go). Their guests must return, one at a time and with one
// attempt each, but never early, by a reboot, or after a failure, a drain or an operator's move.
//
// Start with world.go, which plays a schedule. The next sections list the files of the model.
//
//	schedules  schedule.go, fault.go, draw.go, specialschedules.go
//	checks     check.go, decision.go, served.go, seedcheck.go, states.go
//	searching  search.go, shrink.go, story.go, mutant.go
//
// # What is real
//
//	hamgr/core            Apply, Decide, State.LogEntry
//	hamgr/cluster/lead    when a manager stands for election, grants leases, proposes, lets another one lead,
//	                      and may stop
//	hamgr/apiv1           when a host that is shutting down is empty
//	detector/judge        who is alive
//	detector/lease        until when a host may emit what nothing holds
//	hamgr/agent/protocol  what the two hosts of a protection do, and in which order
//	internal/detour       when two hosts use the second network
//	internal/pacing       when an epoch ends, and how long a commit may take
//
// # What is modelled
//
//	raft.go, log.go         hashicorp/raft: terms, pre-votes, votes, replication, commit, the
//	                        leader's step-down; log, term and vote survive a crash
//	manager.go, propose.go  cluster/lead.go, cluster/propose.go, api/forward.go: what carries out package lead
//	voters.go               cluster/managers.go, api/managers.go
//	agent.go                agent/agent.go
//	primary.go, session.go, output.go, backup.go
//	                        a host that carries out package protocol: libvirt, QEMU, the buffer
//	                        and its gate, the replica. task.go runs the protocol in simulated time
//	boot.go, writes.go      mode restart: a guest whose life is on its disks
//	guest.go                a guest that counts, its memory, and what stands between it and the
//	                        network: the kernel's, so it outlives hamgr
//	net.go, stream.go       datagrams that are lost, late, doubled, reordered; TCP that is not
//
// Not modelled: disks that differ from the guest's memory but in mode restart, the guest's input, managers that lose their log
// (cluster/join.go), snapshots of Raft's log, loads of more than three guests.
//
// Times are those of times.go: the defaults of hamgr, most of them doubled so that fewer
// heartbeats are simulated; no rule depends on their size.
package sim
