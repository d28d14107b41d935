package alarm

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Stage is where an alarm stands in its life.
type Stage string

// The stages. A Message tells what has happened, and has no end.
const (
	Begins  Stage = "begins"
	Ends    Stage = "ends"
	Message Stage = "message"
)

// Notice is what receivers are told of an alarm, whatever their format.
type Notice struct {
	ID       string    `json:"id"`   // the same at the beginning and at the end
	Type     string    `json:"type"` // what is wrong, or has happened: one of the types of alarms
	Stage    Stage     `json:"stage"`
	Severity string    `json:"severity"` // X.733's, the same at the beginning and at the end
	Time     time.Time `json:"time"`     // of this stage
	Host     string    `json:"host,omitempty"`
	Guest    string    `json:"guest,omitempty"` // or scale group
	Target   string    `json:"target,omitempty"`
	Cause    string    `json:"cause,omitempty"`

	Generation uint64 `json:"generation,omitempty"`
	Index      uint64 `json:"index,omitempty"` // of the decision that it comes from

	event    core.Event // for Doctor's format, which has names of its own for events
	fault    string     // see problem.Problem.Fault
	repeated bool       // it was told before, and that may have been missed
	summary  *summary   // set if it stands for several notices
}

// severities are those of the types.
var severities = func() map[string]string {
	out := map[string]string{HostDown: "CRITICAL", Network: "MAJOR", Needed: "MAJOR", Room: "MINOR", Away: "MAJOR", Problem: "MINOR", Test: "INDETERMINATE"}
	out[Quorum], out[Waiting], out[StaleShare], out[Seed], out[StartFailed] = "CRITICAL", "MAJOR", "MINOR", "WARNING", "MAJOR"
	out[SingleCopy] = "MAJOR"
	out[Storage], out[StateDisk], out[GuestNetwork] = "MAJOR", "MAJOR", "MAJOR"
	for _, f := range forms {
		if f.severity != "CLEARED" {
			out[f.typ] = f.severity
		}
	}
	return out
}()

// Of is what an event means; ok: it is one that receivers are told.
func Of(e core.Event) (n Notice, ok bool) {
	if _, ok := From(e); !ok {
		return n, false
	}
	f := forms[e.Kind]
	n = Notice{Type: f.typ, Stage: f.stage, Time: e.Time, Host: e.Node, Guest: e.Domain, Target: e.Target, Cause: e.Cause, Generation: e.Generation, Index: e.Index, event: e}
	switch {
	case e.Kind == core.GoSolo: // its event is about the backup that is gone
		n.Host, n.Target = e.Target, e.Node
	case e.Kind == core.Synced:
		n.Type = Solo
	case f.stage == Message && e.HostDown:
		n.Type, n.Stage = HostDown, Begins
	}
	return n.identified(), true
}

// identified completes a notice with what follows from the rest.
func (n Notice) identified() Notice {
	n.Severity = severities[n.Type]
	parts := []string{n.Type}
	for _, s := range n.subject() {
		parts = append(parts, s[1])
	}
	n.ID = strings.Join(parts, "/")
	return n
}

// same says that two notices are of one alarm.
func (n Notice) same(o Notice) bool { return n.ID == o.ID }

// subject is what the alarm is about, as names and values. A guest's alarm stays the same wherever the guest is.
func (n Notice) subject() [][2]string {
	host, guest := [2]string{"host", n.Host}, [2]string{"guest", n.Guest}
	switch {
	case n.aboutDevice():
		return [][2]string{host, {"device", n.Target}}
	case n.Type == HostDown || n.Guest == "":
		return [][2]string{host}
	case n.Type == Copy:
		return [][2]string{guest, host}
	case n.Type == Member:
		return [][2]string{guest, {"member", n.Target}}
	}
	return [][2]string{guest}
}

// text is the notice in a line for people.
func (n Notice) text() string {
	if n.summary != nil {
		return n.summary.headline
	}
	words := map[Stage]string{Begins: n.Type, Ends: n.Type + " is over", Message: n.Type}[n.Stage]
	if n.Guest != "" {
		words += ", " + n.Guest
	}
	if n.Host != "" {
		words += " on " + n.Host
	}
	if n.Cause != "" {
		words += ": " + strings.Join(strings.Fields(n.Cause), " ")
	}
	return words
}

// lasts says whether an alarm that has begun is not over yet. back: a host is heard again.
func (n Notice) lasts(s core.State, now map[string]Notice, back func(host string) bool) bool {
	switch n.Type {
	case HostDown:
		_, known := s.Nodes[n.Host]
		return known && !back(n.Host)
	case Solo: // also if it never had a replica
		p, protected := s.Protections[n.Guest]
		return protected && p.Phase != core.Protected && p.Phase != core.Lost && p.Phase != core.Off
	case Member:
		g := s.ScaleGroups[n.Guest]
		i := slices.IndexFunc(g.Members, func(m core.ScaleMember) bool { return m.Domain == n.Target })
		return i >= 0 && g.Members[i].Phase != core.MemberRuns && slices.Contains(g.Serve, i)
	}
	_, lasts := now[n.ID]
	return lasts
}

// The types of alarms. Their comments are the text of docs/reference/alarms.md: the meaning, then "Action:" and what
// the operator should do.
const (
	// A host has failed, and its protected guests were failed over.
	// Action: Repair and start the host. It rejoins automatically.
	HostDown = "compute.host.down"
	// A guest moved although its previous host is up, because QEMU crashed or an operator moved it.
	// Action: If the move was not planned, read `/var/log/libvirt/qemu/GUEST.log` on the previous host.
	Failover = "hamgr.protection.failover"
	// The backup host could not resume the guest, so it continues on its previous host.
	// Action: Find the reason in `hamgr events GUEST`.
	GivenBack = "hamgr.protection.given-back"
	// The guest has no replica, and would not survive a host failure.
	// Action: hamgr normally creates a new replica automatically. If it does not, run `hamgr explain GUEST`.
	Solo = "hamgr.protection.solo"
	// The guest has a replica again. Only receivers in the Doctor format get this type; the others see the solo alarm
	// end.
	// Action: No action is needed.
	Protected = "hamgr.protection.protected"
	// The guest is protected, but copies of its incoming packets do not reach the backup host, other hosts cannot
	// reach the guest, one of its disks is full, it is being throttled, another program has left its file systems frozen,
	// it has a risk that nobody has accepted, or (in restart mode) the backup host could not boot it now.
	// Action: Run `hamgr status GUEST` for the reason and a fix.
	Degraded = "hamgr.protection.degraded"
	// Guests of one anti-affinity group share a host, or would after one failure.
	// Action: Add a host, or move one of the guests.
	Together = "hamgr.protection.together"
	// No copy of the guest's memory is left, or its kernel has panicked. In restart mode, no other host has all of its
	// disks.
	// Action: Do not start the guest yet. Run `hamgr explain GUEST` to find out which host has its newest disks.
	Lost = "hamgr.protection.lost"
	// The guest was shut down, saved, undefined or migrated outside hamgr.
	// Action: No action is needed if `hamgr status` shows the guest as off. It is protected again when it starts.
	Ended = "hamgr.protection.ended"
	// The guest's health probe is failing.
	// Action: Check the service inside the guest.
	Service = "hamgr.guest.service"
	// hamgr reset the guest because its health probe kept failing.
	// Action: Look for the cause in the guest's own logs.
	Reset = "hamgr.guest.reset"
	// Something has happened to the guest that hamgr cannot repair. Its disks could not be flushed after a failover, so
	// acknowledged writes may be lost; or its watchdog fired, its kernel panicked, its file systems may still be frozen,
	// or its QEMU process is not responding.
	// Action: Read the alarm's cause. Check the guest, its data, and the disks of its host.
	Trouble = "hamgr.guest.trouble"
	// The guest was booted from its disks, and the contents of its memory were lost.
	// Action: Check that its services have started.
	Restart = "hamgr.protection.restart"
	// The guest runs from outdated disks, or will at its next start, because its definition does not point to its
	// newest disks.
	// Action: Compare the copies with `hamgr disks GUEST`, then run `hamgr disks GUEST --use-newest`. If you have
	// converted or copied the newest image into the definition yourself, pass `--keep-older` instead.
	OlderDisks = "hamgr.guest.older-disks"
	// The guest has run on two hosts (split brain), and each copy of its disks may have writes that the other lacks.
	// The same applies if it has failed over to a stalled disk, which then lost power or failed.
	// Action: Compare the copies with `hamgr disks GUEST`, and choose one with `hamgr disks GUEST --keep HOST`.
	Diverged = "hamgr.guest.diverged"
	// A protected guest was started a second time. The duplicate is isolated from the network.
	// Action: Run `virsh destroy GUEST` on the host that the alarm names.
	Copy = "hamgr.guest.copy"
	// The witness is unreachable. If a host fails now, there is no quorum for a failover.
	// Action: Start the witness, or repair its network.
	Witness = "hamgr.witness"
	// An external monitor reports that the host is failing.
	// Action: Check the host's hardware.
	Reported = "hamgr.host.reported"
	// Nodes cannot reach each other properly: the management network or the second network is down, a TCP or UDP port is
	// unreachable, large packets are lost, or the host's address is temporary. A dead switch raises one alarm.
	// Action: Run `hamgr check` on the host for the likely cause and a fix.
	Network = "hamgr.host.network"
	// A file system or volume with guests' disks is full, does not complete requests, or has failed. Guests and replicas
	// leave failed storage if another host is better.
	// Action: Free some space, or repair or replace the device that the alarm names.
	Storage = "hamgr.host.storage"
	// The disk with hamgr's own state is full, does not complete requests, or has failed. The node does not count towards
	// the quorum.
	// Action: Free some space, or drain the host and replace the disk.
	StateDisk = "hamgr.host.state-disk"
	// The host is cut off from a network of the guests. Guests and replicas leave it if another host is connected.
	// Action: Check the cable, the interface that the alarm names, and its port on the switch.
	GuestNetwork = "hamgr.host.guest-network"
	// A host that ran no protected guest has been unreachable for 2 minutes, or for 15 minutes after a shutdown.
	// Action: Repair and start the host. Run `hamgr drain HOST` before planned downtime.
	Away = "hamgr.host.away"
	// Protected guests would not survive a failure of this host, because too few managers would remain for a quorum.
	// Action: Follow the advice in the alarm or in `hamgr status`.
	Needed = "hamgr.host.needed"
	// The cluster has lost its N+1 capacity: if this host failed, no host would have enough memory for the new
	// replicas.
	// Action: Add memory or another host.
	Room = "hamgr.host.room"
	// The replica failed its rehearsal, so the guest might not work after a failover.
	// Action: Fix the cause that the alarm reports, then run `hamgr rehearse GUEST`.
	Rehearsal = "hamgr.protection.rehearsal"
	// A verification found blocks in which the replica's disks differed from the guest's. hamgr copies them again. An
	// incremental backup raises the alarm too if a block of the replica has changed without a write.
	// Action: Check the storage of both hosts, then run `hamgr verify GUEST`. A clean result ends the alarm.
	Mismatch = "hamgr.protection.mismatch"
	// The last `hamgr backup` of the guest failed, or none has succeeded within the time set by `--overdue-after`.
	// Action: Check `journalctl -u 'hamgr-backup*'` on the hosts that make backups. A successful backup ends the alarm.
	Backup = "hamgr.guest.backup"
	// The host's configuration file is invalid, the host has lost its address, a certificate is about to expire, or a
	// guest's image on that host needs attention. hamgr keeps working in the meantime.
	// Action: Run `hamgr status` for the details. Fix the file, run `hamgr node set-address`, renew the certificate, or
	// run the command that the status gives for the image.
	Problem = "hamgr.host.problem"
	// A member of a scale group has stopped or its host has failed. Its flows are lost.
	// Action: Run `hamgr scale status`, and start the member again if you need it.
	Member = "hamgr.scale.member"
	// The cluster has had no leader for 30 seconds. No failover is possible, and the output of a guest that has lost
	// its backup host is held. Every host that is still running sends this alarm.
	// Action: Start the managers that the alarm or `hamgr status` names, or repair the network between them.
	Quorum = "hamgr.cluster.quorum"
	// The guest is down and has waited for more than 10 seconds, for another guest or on a drained host.
	// Action: Run `hamgr explain GUEST`. `hamgr start GUEST` does not wait for the other guest.
	Waiting = "hamgr.guest.waiting"
	// The guest's images on shared storage lack its writes, and so do the backups and snapshots of the storage server.
	// Action: Run `hamgr backup GUEST DIRECTORY --nightly` with a directory on that server.
	StaleShare = "hamgr.guest.stale-share"
	// A drain or a move waits, because the guest's disks could not be seeded for a minute. The guest is still protected.
	// Action: Fix the cause, or repeat the command with `--no-seed`.
	Seed = "hamgr.protection.seed"
	// The guest is off, because it failed to start or to come back from a reboot.
	// Action: Fix the cause, then run `hamgr start GUEST`.
	StartFailed = "hamgr.guest.start-failed"
	// The guest is off, and for 2 minutes it has not had two complete, usable copies.
	// Action: hamgr normally copies its disks automatically. If it does not, run `hamgr explain GUEST`.
	SingleCopy = "hamgr.guest.single-copy"
	// An operator ran `hamgr alarm test`.
	// Action: No action is needed.
	Test = "hamgr.test"
)

// Alarm is one event of Doctor's list.
type Alarm struct {
	Time    string            `json:"time"` // UTC, ISO 8601 without zone, as Doctor's monitors send it
	Type    string            `json:"type"`
	Details map[string]string `json:"details"`
}

// form is what does not depend on the single event. stage is that of the alarm which begins or ends with it; others are messages.
type form struct {
	typ, status, severity string
	stage                 Stage
}

// forms has the events that inspectors are told.
var forms = map[core.Kind]form{
	core.FailOver:        {Failover, "down", "MAJOR", Message}, // or HostDown
	core.GiveBack:        {GivenBack, "down", "MAJOR", Message},
	core.GoSolo:          {Solo, "down", "MAJOR", Begins},
	core.Synced:          {Protected, "up", "CLEARED", Ends}, // the alarm of GoSolo
	core.Degraded:        {Degraded, "down", "MINOR", Begins},
	core.FullyProtected:  {Degraded, "up", "CLEARED", Ends},
	core.Together:        {Together, "down", "MINOR", Begins},
	core.Apart:           {Together, "up", "CLEARED", Ends},
	core.ProbeFailed:     {Service, "down", "MAJOR", Begins},
	core.ProbePassed:     {Service, "up", "CLEARED", Ends},
	core.RehearsalFailed: {Rehearsal, "down", "MAJOR", Begins}, // it ends when the state has it no more
	core.ReplicaMismatch: {Mismatch, "down", "MAJOR", Begins},  // it ends with the next clean verification
	core.BackupFailed:    {Backup, "down", "MAJOR", Begins},    // it ends with the next successful backup
	core.Reset:           {Reset, "down", "MAJOR", Message},
	core.Unprotect:       {Ended, "down", "MINOR", Message}, // not if it was ordered
	core.ShutDown:        {Ended, "down", "MINOR", Message},
	core.MarkLost:        {Lost, "down", "CRITICAL", Begins},
	core.Trouble:         {Trouble, "up", "WARNING", Message},
	core.Restart:         {Restart, "down", "CRITICAL", Message},
	core.BootSpare:       {Restart, "down", "CRITICAL", Message},
	core.DisksOlder:      {OlderDisks, "down", "MAJOR", Begins},
	core.DisksNewest:     {OlderDisks, "up", "CLEARED", Ends},
	core.Diverged:        {Diverged, "down", "CRITICAL", Begins},
	core.CopyFound:       {Copy, "down", "MAJOR", Begins},
	core.CopyGone:        {Copy, "up", "CLEARED", Ends},
	core.WitnessSilent:   {Witness, "down", "MAJOR", Begins},
	core.WitnessHeard:    {Witness, "up", "CLEARED", Ends},
	core.HostReported:    {Reported, "down", "WARNING", Begins},
	core.ReportOver:      {Reported, "up", "CLEARED", Ends},
	core.ScaleLost:       {Member, "down", "MAJOR", Begins},
	core.ScaleStarted:    {Member, "up", "CLEARED", Ends},
}

// From makes Doctor's alarm of an event; ok: it is one that inspectors are told. Details has
// hostname, the node the event is about, status and severity, and what of domain, target,
// generation and cause there is.
func From(e core.Event) (a Alarm, ok bool) {
	f, ok := forms[e.Kind]
	if !ok || e.Reverts || e.Kind == core.Unprotect && !e.GuestEnded || e.Kind == core.HostReported && e.Node == "" {
		return Alarm{}, false
	}
	if e.HostDown {
		f.typ, f.status, f.severity = HostDown, "down", "CRITICAL"
	}
	return f.alarm(e), true
}

func (f form) alarm(e core.Event) Alarm {
	a := Alarm{Type: f.typ, Time: e.Time.UTC().Format("2006-01-02T15:04:05.000000"), Details: map[string]string{
		"hostname": e.Node, "status": f.status, "severity": f.severity, "monitor": "hamgr",
		"monitor_event_id": fmt.Sprintf("hamgr-%d", e.Index), "domain": e.Domain, "target": e.Target, "cause": e.Cause,
	}}
	if e.Generation > 0 {
		a.Details["generation"] = fmt.Sprint(e.Generation)
	}
	maps.DeleteFunc(a.Details, func(_, v string) bool { return v == "" })
	return a
}

// plain is a notice as an event of Doctor's, by its own type.
func (n Notice) plain() Alarm {
	f := form{typ: n.Type, status: "down", severity: n.Severity}
	if n.Stage == Ends || n.Type == Test {
		f.status, f.severity = "up", "CLEARED"
	}
	return f.alarm(core.Event{Index: n.Index, Time: n.Time, Domain: n.Guest, Node: n.Host, Target: n.Target, Generation: n.Generation, Cause: n.Cause})
}
