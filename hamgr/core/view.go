package core

import (
	"slices"
	"time"

	"github.com/hamgr/hamgr/internal/qemuversion"
)

// View is the leader's observation of the nodes at one moment. A nil function reports nothing, unless its comment says
// otherwise.
type View struct {
	Now time.Time
	// Self is the leader's name. Isolated means that it receives no heartbeats. It may be cut off itself, so it decides
	// nothing.
	Self     string
	Isolated bool
	// Dead reports whether a majority of the managers suspects the node, and why. A host whose daemon has exited counts
	// as dead after a grace period, and so does one whose restarted daemon has not registered.
	Dead func(node string) (dead bool, cause string)
	// HostSilence returns the time since the node's host, including its kernel, last responded. It is zero while the
	// host responds.
	HostSilence func(node string) time.Duration
	// Unheard returns the time since the node's last heartbeat. If it is nil, all heartbeats are on time.
	Unheard func(node string) time.Duration
	// Absent returns how long a dead node's daemon has been missing or unregistered. If it is nil, Unheard is used.
	Absent func(node string) time.Duration
	// Unconfirmed returns how long this leader has waited for the confirmation of a guest's failover. Time without a
	// leader does not count, because no host can confirm anything then. If it is nil, Protection.Since is used.
	Unconfirmed func(p Protection) time.Duration
	// LeaseExpired reports whether the node has no lease and will not get one, so that its unbuffered output has
	// stopped (package lease, rule R4).
	LeaseExpired func(node string) bool
	// RebootIn returns how much longer a dead node has to return before its guests may be booted on other hosts.
	RebootIn func(node string) time.Duration
	// ProcessGone reports whether the daemon that the node registered has exited and lost its replicas: its port is
	// closed, or another process answers. The leader sees this before the state shows it.
	ProcessGone func(node string) bool
	// Gone reports whether a manager has been unreachable for so long that another host may get its vote.
	Gone func(node string) bool
	// Released reports whether the node's heartbeats say that it runs the guest outside the cluster's control.
	Released func(node, uuid string) bool
	// Alive lists the nodes that could take a replica now.
	Alive []string
	// MemoryFree is the memory that each node has free for replicas, in bytes. A node without an entry has enough.
	MemoryFree map[string]uint64
	// HugePagesFree is the same for huge pages. It is used only for nodes that have an entry in MemoryFree.
	HugePagesFree func(node string) (free HugePages, known bool)
	// Pools returns the pools that a node has last reported, including disk_dir. It returns nil if there is no report.
	Pools func(node string) []Pool
	// Unfit returns the node's answer to Ask: why it cannot take the guest, or "" if it can. If it is nil, every node
	// can.
	Unfit func(p Protection, node string) (why string, known bool)
	// Tested reports whether a test start of the guest on the node is recent enough to act on. An Ask with Planned
	// requests one. If it is nil, none is needed.
	Tested func(p Protection, node string) bool
	// LastTest returns the result of the latest test start, even if it is no longer recent. It is zero if there was none.
	LastTest func(p Protection, node string) TestResult
	// Missed reports whether the leader itself has missed the node's heartbeats for longer than the managers normally
	// need to agree on a failure. It only explains, and changes no decision.
	Missed func(node string) bool
	// Veto returns why the leader has just failed to carry out a command of this kind for the guest, or the zero value.
	// It only explains: Decide returns the command again, so that the leader retries it.
	Veto func(p Protection, kind Kind) Wait
	// StayOnFailedParts means that the setting leave_failed_parts is off.
	StayOnFailedParts bool
	// ReturnAfter is the setting return_after: how long a host must be healthy before a failback. Zero turns them off.
	ReturnAfter time.Duration
	// Survey returns a host's recent answer. If there is none, it has the host asked, and returns false.
	Survey func(node string) (Survey, bool)

	unasked  bool // Unfit only assumes that every host can take every guest
	forecast bool // only the final outcome matters, so guests wait for no dependency or reboot delay

	otherReplicas map[string]int // by host: the replicas of the guests that an excerpt lacks; see Agenda
}

func (v View) alive(node string) bool        { return slices.Contains(v.Alive, node) }
func (v View) leaseExpired(node string) bool { return v.LeaseExpired != nil && v.LeaseExpired(node) }
func (v View) processGone(node string) bool  { return v.ProcessGone != nil && v.ProcessGone(node) }

func (v View) sinceHeartbeat(node string) time.Duration {
	if v.Unheard == nil {
		return 0
	}
	return v.Unheard(node)
}

func (v View) absentFor(node string) time.Duration {
	if v.Absent == nil {
		return v.sinceHeartbeat(node)
	}
	return v.Absent(node)
}

func (v View) unconfirmedFor(p Protection) time.Duration {
	if v.Unconfirmed == nil {
		return v.Now.Sub(p.Since)
	}
	return v.Unconfirmed(p)
}

// silentTogether reports whether another node has been silent for about as long as a dead one, and may be declared dead
// next. After LostAfter, the other managers evidently still hear it. It matters only for failovers that are not
// provisional.
func (v View) silentTogether(dead, other string) bool {
	silence := v.sinceHeartbeat(other)
	return !v.forecast && silence > max(justHeard, v.sinceHeartbeat(dead)/2) && silence < LostAfter
}

// delaysReboot reports whether it is too early to give up the memory of the guests on a dead node.
func (v View) delaysReboot(node string) bool {
	return v.RebootIn != nil && !v.forecast && v.RebootIn(node) > 0
}

func (v View) unfit(p Protection, node string) (why string, known bool) {
	if v.Unfit == nil {
		return "", true
	}
	return v.Unfit(p, node)
}

// without returns v as it will be once node has been down for longer than all timeouts.
func (v View) without(node string) View {
	out := v.assumingFit()
	out.forecast = true
	out.Dead = func(n string) (bool, string) {
		if n == node {
			return true, node + " is down"
		}
		return v.Dead(n)
	}
	out.HostSilence = func(n string) time.Duration {
		if n == node {
			return LostAfter
		}
		return v.HostSilence(n)
	}
	out.LeaseExpired = func(n string) bool { return n == node || v.leaseExpired(n) }
	out.Alive = slices.DeleteFunc(slices.Clone(v.Alive), func(n string) bool { return n == node })
	return out
}

// WithInstalledQEMU returns a view for a plan that starts from s. It adds to the hosts' answers that a guest which has
// moved runs on the QEMU of its new host.
func (v View) WithInstalledQEMU(s State, installed func(host string) string) View {
	asked := v
	v.Unfit = func(p Protection, node string) (string, bool) {
		moved := p.Primary != s.Protections[p.Domain].Primary
		if moved && p.Mode != ModeRestart && qemuversion.Newer(installed(p.Primary), installed(node)) {
			return "its QEMU is older than that of " + p.Primary, true
		}
		return asked.unfit(p, node)
	}
	return v
}

// assumingFit returns a view in which a host that was not asked can take every guest.
func (v View) assumingFit() View {
	asked := v
	v.unasked = v.unasked || v.Unfit == nil
	v.Unfit = func(p Protection, n string) (string, bool) {
		why, _ := asked.unfit(p, n)
		return why, true
	}
	if v.Tested != nil {
		v.Tested = func(p Protection, n string) bool {
			asked.Tested(p, n) // A plan learns from this call which test starts it relies on.
			return true
		}
	}
	return v
}
