// Package slowguest measures how much of a silence an emulated guest has caused itself, so that the outage limits judge
// hamgr and not the machine. The evidence does not come from hamgr: it is the frames at the guest's tap and on the
// network, and the kernel's account of the guest's vCPU thread.
package slowguest

import (
	"fmt"
	"slices"
	"time"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"

	"github.com/hamgr/hamgr/test/commit"
)

const (
	// maxExcused is just above the delays of healthy guests after a move or a failover. It must stay that low, because
	// the vCPU's times also grow if hamgr takes its core, or holds up the input or the disk of a busy guest.
	maxExcused = 1500 * time.Millisecond

	ledgerPort = 7000
)

// Evidence is what was recorded about one guest.
type Evidence struct {
	MACs    []string
	Frames  []commit.Frame // sorted by time
	Samples []Sample       // of its vCPU on all hosts, sorted by time
}

// Delay is the part of a silence in which the guest was reachable, but had not yet produced a response. It is zero if
// there was no such part.
type Delay struct {
	From  time.Time // a reply of the guest's kernel has left the host, so frames pass in both directions
	Until time.Time // the guest's program has sent a response to its tap

	Waited time.Duration // by the vCPU, for a core
	// Emulated is the vCPU's time in user mode if the guest has changed hosts, because QEMU then translates its code again.
	// Time in the host's kernel is left out, because page faults depend on how hamgr has prepared the memory.
	Emulated time.Duration
}

// Excused returns the time that does not count against a limit. A vCPU that is paused, idle or blocked earns none.
func (d Delay) Excused() time.Duration {
	return min(d.Waited+d.Emulated, d.Until.Sub(d.From), maxExcused)
}

// Describe divides a silence that began at the given time into its parts.
func (d Delay) Describe(began time.Time) string {
	if d.From.IsZero() {
		return "the guest was not seen to delay its response"
	}
	return fmt.Sprintf("the guest's kernel replied after %d ms and its program after %d ms; "+
		"in between, its vCPU waited %d ms for a core and emulated for %d ms",
		d.From.Sub(began).Milliseconds(), d.Until.Sub(began).Milliseconds(), d.Waited.Milliseconds(), d.Emulated.Milliseconds())
}

// Delay returns the guest's part of a period in which its clients got no response.
func (e Evidence) Delay(from, until time.Time) Delay {
	before, during := e.split(from, until)
	delivered, previousHost := map[string]bool{}, ""
	for _, f := range before {
		if f.response != "" && f.Device == "" {
			delivered[f.response], previousHost = true, f.Host
		}
	}
	isNew := func(f frame) bool { return f.response != "" && !delivered[f.response] }

	ending := slices.IndexFunc(during, func(f frame) bool { return isNew(f) && f.Device == "" })
	if ending < 0 {
		return Delay{}
	}
	host := during[ending].Host
	during = slices.DeleteFunc(during, func(f frame) bool { return f.Host != host })

	// The reply must have come from the tap, because a host can also send frames in the guest's name.
	emitted := slices.IndexFunc(during, func(f frame) bool { return f.kernelReply && f.Device != "" })
	responded := slices.IndexFunc(during, isNew)
	if emitted < 0 || emitted > responded {
		return Delay{}
	}
	left := slices.IndexFunc(during[emitted:responded], func(f frame) bool { return f.kernelReply && f.Device == "" })
	if left < 0 {
		return Delay{}
	}

	d := Delay{From: during[emitted+left].Time, Until: during[responded].Time}
	waited, user := usage(e.Samples, host, d.From, d.Until)
	d.Waited = waited
	if previousHost != "" && previousHost != host {
		d.Emulated = user
	}
	return d
}

// split returns the guest's frames before a period, and those during it.
func (e Evidence) split(from, until time.Time) (before, during []frame) {
	for _, raw := range e.Frames {
		f := decode(raw)
		switch {
		case !slices.Contains(e.MACs, f.source), f.Time.After(until):
		case f.Time.Before(from):
			before = append(before, f)
		default:
			during = append(during, f)
		}
	}
	return before, during
}

type frame struct {
	commit.Frame
	source      string // the MAC address
	kernelReply bool   // an ARP reply, or an empty segment that acknowledges a request to the ledger
	response    string // the ledger's payload
}

func decode(raw commit.Frame) frame {
	f := frame{Frame: raw}
	for _, layer := range gopacket.NewPacket(raw.Data, layers.LayerTypeEthernet, gopacket.NoCopy).Layers() {
		switch l := layer.(type) {
		case *layers.Ethernet:
			f.source = l.SrcMAC.String()
		case *layers.ARP:
			f.kernelReply = l.Operation == layers.ARPReply
		case *layers.TCP:
			if l.SrcPort == ledgerPort {
				f.kernelReply, f.response = len(l.Payload) == 0, string(l.Payload)
			}
		case *layers.UDP:
			if l.SrcPort == ledgerPort {
				f.response = string(l.Payload)
			}
		}
	}
	return f
}
