package sim

import (
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

// Schedule is one run: what there is, and what goes wrong when. Written as JSON it can be
// played again.
type Schedule struct {
	Seed     uint64        `json:"seed"` // of all chances in the run
	Salt     uint64        `json:"salt,omitempty"`
	Hosts    int           `json:"hosts"`
	Managers int           `json:"managers"`         // how many of the first hosts are managers
	Chosen   bool          `json:"chosen,omitempty"` // the cluster chooses later managers itself
	VMs      []VM          `json:"vms"`
	Latency  time.Duration `json:"latency_ns"` // of a message, at least
	Jitter   time.Duration `json:"jitter_ns"`  // and up to so much more
	Loss     int           `json:"loss_permille,omitempty"`
	Second   bool          `json:"second,omitempty"`   // heartbeats go by the guests' network too
	Seasoned bool          `json:"seasoned,omitempty"` // the hosts have known each other for long: their patience has adapted
	Faults   []Fault       `json:"faults"`
	Calm     time.Duration `json:"calm_ns"`        // when all faults end
	Away     int           `json:"away,omitempty"` // the host, counted from 1, that stays off until the others have recovered
	// Outage switches off the leader and a minority of the managers at Calm, until the other hosts have a leader.
	Outage bool `json:"outage,omitempty"`
	// Timed requires that the cluster is healthy when the first fault begins, so that the manual's limit applies.
	Timed bool `json:"timed,omitempty"`
	// Planned gives all guests disks and enables seeds. A drain then lasts until its host is empty.
	Planned bool `json:"planned,omitempty"`
	// Consent makes the operator limit planned work to what each guest Accepts. It needs Planned.
	Consent bool `json:"consent,omitempty"`
	// Parts gives all guests disks, and makes the hosts report the health of their disks and cables.
	Parts bool `json:"parts,omitempty"`
	// Brief compares each guest with an unprotected twin, as Timed does too. It needs Parts.
	Brief   bool `json:"brief,omitempty"`
	Witness int  `json:"witness,omitempty"` // the host, counted from 1, that is only a witness
	Full    int  `json:"full,omitempty"`    // the host, counted from 1, that has no free memory
	// Shutdowns requires that the cluster ends with as many managers as it began with. It needs Chosen.
	Shutdowns bool `json:"shutdowns,omitempty"`
	// Detour lets two hosts use the guests' network while the management network fails between them. It needs Second.
	Detour bool `json:"detour,omitempty"`
	// Distant makes the guests send most packets without a write, and checks their late output; see distant.go.
	Distant bool `json:"distant,omitempty"`
	// Disks gives the guests disks in every mode.
	Disks bool `json:"disks,omitempty"`
	// ReturnAfter is that setting. If it is set, each guest prefers its first host; see failback.go.
	ReturnAfter time.Duration `json:"return_after_ns,omitempty"`
	// Upgrades gives each host a newer QEMU with its first shutdown. Only the returns depend on that.
	Upgrades bool `json:"upgrades,omitempty"`
	// Rack cuts the power of all hosts during a failover. Guests then boot from their disks in every mode.
	Rack Rack `json:"rack,omitzero"`
	// Hang lets a step of the first guest hang. Like Rack, it gives all guests disks to boot from.
	Hang Hang `json:"hang,omitzero"`
}

func (s Schedule) allHaveDisks() bool { return s.Disks || s.Planned || s.Parts || s.bootsFromDisks() }

func (s Schedule) bootsFromDisks() bool { return s.Rack.planned() || s.Hang.planned() }

// Check says what is wrong with a schedule that was not drawn.
func (s Schedule) Check() error {
	switch {
	case s.Hosts < 2 || s.Hosts > maxHosts || s.Managers < 1 || s.Managers > s.Hosts:
		return fmt.Errorf("%d hosts, %d of them managers: there may be 2 to %d hosts", s.Hosts, s.Managers, maxHosts)
	case len(s.VMs) == 0 || len(s.VMs) > maxVMs:
		return fmt.Errorf("%d guests: there may be 1 to %d", len(s.VMs), maxVMs)
	case s.Away < 0 || s.Away > s.Hosts:
		return fmt.Errorf("host %d is away: there are %d", s.Away, s.Hosts)
	case s.Witness < 0 || s.Witness > s.Hosts:
		return fmt.Errorf("host %d is a witness: there are %d", s.Witness, s.Hosts)
	case s.Latency < 0 || s.Jitter < 0 || s.Loss < 0 || s.Loss > 1000 || s.Calm < 0:
		return errors.New("a time or a loss that cannot be")
	}
	for i, g := range s.VMs {
		if g.Primary < 0 || g.Primary >= s.Hosts || g.Pinned < -1 || g.Pinned >= s.Hosts || g.Pinned == g.Primary || g.Epoch < time.Millisecond {
			return fmt.Errorf("guest %d: primary %d, backup %d, epochs of %v", i, g.Primary, g.Pinned, g.Epoch)
		}
	}
	for i, f := range s.Faults {
		if !s.has(f.Target) || f.Kind.betweenTwo() && !s.has(f.Peer) || f.VM < 0 || f.VM >= len(s.VMs) || f.At < 0 || f.For < 0 {
			return fmt.Errorf("fault %d: %+v names what there is not", i, f)
		}
	}
	return nil
}

// has says that there is such a host, or role.
func (s Schedule) has(t Target) bool {
	for g := range s.VMs {
		if t.of(g) {
			return true
		}
	}
	return t == Leader || t >= 0 && int(t) < s.Hosts
}

// VM is a guest that is protected from the beginning.
type VM struct {
	Primary  int           `json:"primary"`        // host
	Pinned   int           `json:"pinned"`         // host, -1: any
	Anew     bool          `json:"anew,omitempty"` // it is started anew if all is lost
	Auto     bool          `json:"auto,omitempty"` // it is started with its host
	Mode     core.Mode     `json:"mode"`
	Epoch    time.Duration `json:"epoch_ns"`
	MaxPause int           `json:"max_pause,omitempty"` // core.Protection's; 0: epochs of a fixed length

	Accepts core.Harm `json:"accepts,omitzero"` // see Schedule.Consent
	Stuck   bool      `json:"stuck,omitempty"`  // it ignores the request to shut down for a move

	Migration time.Duration `json:"migration_ns,omitempty"` // how long it takes in restart mode; 0 if it is impossible
}

// Fault is one thing that goes wrong, or that an operator does.
type Fault struct {
	Kind   FaultKind     `json:"kind"`
	At     time.Duration `json:"at_ns"`
	For    time.Duration `json:"for_ns,omitempty"`
	Target Target        `json:"target"`
	Peer   Target        `json:"peer,omitempty"` // of a cut between two
	VM     int           `json:"vm,omitempty"`
	Jump   time.Duration `json:"jump_ns,omitempty"`  // of a clock
	Takes  time.Duration `json:"takes_ns,omitempty"` // of a slow step, or the limit of a shutdown's drain
	// Lasts makes the fault outlast Schedule.Calm, until the guests have recovered; see outlast.
	Lasts bool `json:"lasts,omitempty"`
}

// Target is a host, by number or by what it is at that moment.
type Target int

// The roles; those of guest i are Primary+i and Backup+i.
const (
	Leader  Target = 10
	Primary Target = 20
	Backup  Target = 30
)

// FaultKind names a kind of fault.
type FaultKind string

// The kinds of faults.
const (
	KillHamgr  FaultKind = "kill-hamgr"   // for: until it is started again
	StopHamgr  FaultKind = "stop-hamgr"   // by the operator, for an upgrade say; for: likewise
	PowerOff   FaultKind = "power-off"    // for: until power is back
	KillQEMU   FaultKind = "kill-qemu"    // of a guest's primary
	HangQEMU   FaultKind = "hang-qemu"    // of a guest's primary
	Sleep      FaultKind = "sleep"        // a guest suspends to RAM, and wakes when the fault ends
	Panic      FaultKind = "panic"        // a guest's kernel panics, and libvirt resets it (on_crash=restart)
	PanicEnd   FaultKind = "panic-end"    // likewise, and libvirt destroys it (destroy)
	PanicStay  FaultKind = "panic-stay"   // likewise, and it stays paused (preserve) until its user resets it
	StandStill FaultKind = "stand-still"  // hamgr gets no time
	CutOff     FaultKind = "cut-off"      // management network, one host from all
	CutPair    FaultKind = "cut-pair"     // target and peer from each other
	DeafTo     FaultKind = "deaf-to"      // target does not hear peer
	Deaf       FaultKind = "deaf"         // target hears nobody
	Mute       FaultKind = "mute"         // nobody hears target
	GuestNet   FaultKind = "guest-net"    // target's guests are cut off
	Storm      FaultKind = "storm"        // messages are lost, late, doubled, in any order
	ClockJump  FaultKind = "clock-jump"   // of the wall clock
	DiskStall  FaultKind = "disk-stall"   // under Raft
	NoMemory   FaultKind = "no-memory"    // target takes no standby
	NoBoot     FaultKind = "no-boot"      // the target cannot boot guests
	AskMode    FaultKind = "ask-mode"     // the operator wants the other mode
	AskLoss    FaultKind = "ask-on-loss"  // the operator wants the other policy for a loss
	AskMove    FaultKind = "ask-failover" // the operator wants a planned failover
	AskMoveNow FaultKind = "ask-failover-now"
	AskDrain   FaultKind = "ask-drain" // for: until it is undrained
	AskEnd     FaultKind = "ask-unprotect"
	AskBegin   FaultKind = "ask-protect"
	AskManager FaultKind = "ask-manager-add"
	AskDismiss FaultKind = "ask-manager-remove"

	ShutDown FaultKind = "shut-down" // a guest is powered off, and is started when the fault ends
	Release  FaultKind = "release"   // hamgr release on the target, whose daemon returns when the fault ends

	Firewall     FaultKind = "firewall"      // the target passes only established flows
	LinksDown    FaultKind = "links-down"    // the target loses both networks for less than a second
	SlowLink     FaultKind = "slow-link"     // the target sends checkpoints at 4 Mbit/s
	LossyLink    FaultKind = "lossy-link"    // the target loses 5% of its packets on the management network
	ReplicaStall FaultKind = "replica-stall" // the disk under the target's replicas stalls
	OutOfMemory  FaultKind = "out-of-memory" // the kernel of a target with a standby kills one QEMU

	DeadDisk    FaultKind = "dead-disk"    // under the target's guests and replicas
	BrokenCable FaultKind = "broken-cable" // like GuestNet, but the target reports it
	SlowDisk    FaultKind = "slow-disk"    // each flush of the target's guests takes seconds
	DeadState   FaultKind = "dead-state"   // the target reports that the disk with its state has failed
	BadSector   FaultKind = "bad-sector"   // a verification or a probe fails on the target, and its guests notice nothing
	LostProbes  FaultKind = "lost-probes"  // the target reports a broken cable, and its guests notice nothing
)

const (
	quiet    = 900 * time.Millisecond // the cluster finds together
	shortest = 20 * time.Millisecond
	maxFault = 12
)
