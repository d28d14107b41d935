package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/internal/availability"
)

// Each run restores an unprotected twin beside each guest from a saved state, and removes it in the end. Nobody
// restarts a twin that a fault has killed, so its guest is then bound only by the limits of checkAvailability.

const (
	twinEvery = 100 * time.Millisecond // the mean time between two requests of a flow
	// twinWrites limits a twin's writes per second, to save CPU time. A lighter load can only favour the twin.
	twinWrites = 20
)

// twin is a running unprotected guest.
type twin struct {
	name, host string
	clients    *load.Load
	history    history
}

// stop ends the twin's clients, and returns their requests.
func (t *twin) stop() []load.Exchange {
	t.clients.Abort()
	return t.history.take()
}

func (w *world) startTwins(ctx context.Context) error {
	if !w.twins {
		return nil
	}
	for _, g := range w.guests {
		if err := w.startTwin(ctx, g); err != nil {
			return fmt.Errorf("start the twin of %s: %w", g.Name, err)
		}
	}
	return nil
}

func (w *world) startTwin(ctx context.Context, g *guest) error {
	ctx, cancel := context.WithTimeout(ctx, w.bound)
	defer cancel()
	now, err := g.now()
	if err != nil {
		return err
	}
	definition := g.Twin()
	t := &twin{name: definition.Name, host: now.Primary}
	if err := w.StartSaved(ctx, t.host, definition); err != nil {
		return err
	}
	if t.clients, err = g.LoadTwin(ctx, twinEvery, t.history.add); err != nil {
		return err
	}
	g.twin = t

	if len(definition.Disks) > 0 {
		address, _, _ := strings.Cut(definition.IP, "/")
		if err := w.setWrites(ctx, address, min(cmp.Or(w.writes, twinWrites), twinWrites)); err != nil {
			return err
		}
	}
	return t.clients.Answered(ctx, 1)
}

// destroyTwins ends the twins on a host. It ignores errors, because a fault may have done that already.
func (w *world) destroyTwins(ctx context.Context, host string) {
	ctx, cancel := context.WithTimeout(ctx, extra)
	defer cancel()
	for _, g := range w.guests {
		if t := g.twin; t != nil && t.host == host {
			_, _ = w.run(ctx, host, fmt.Sprintf("virsh -q 'destroy %s; undefine --managed-save %[1]s'", t.name))
		}
	}
}

func (w *world) removeTwins(ctx context.Context) {
	for _, host := range w.hosts() {
		w.destroyTwins(ctx, host)
	}
	for _, g := range w.guests {
		if g.twin != nil {
			g.twin.stop()
			g.twin = nil
		}
	}
}

// twinReport has the total silences of a guest and of its twin in one run.
type twinReport struct {
	Run       int     `json:"run"`
	Guest     string  `json:"guest"`
	GuestMS   float64 `json:"guest_silence_ms"`
	TwinMS    float64 `json:"twin_silence_ms"`
	AssumedMS float64 `json:"assumed_ms,omitempty"` // is added to TwinMS for faults that were aimed at the guest alone
	Killed    bool    `json:"twin_killed,omitempty"`
	Rebooted  bool    `json:"guest_rebooted,omitempty"`
}

func (r twinReport) String() string {
	text := fmt.Sprintf("was silent for %.1f s, and its twin for %.1f s", r.GuestMS/1000, r.TwinMS/1000)
	if r.Rebooted {
		text = "rebooted, " + text
	}
	if r.Killed {
		text += " (killed)"
	}
	if r.AssumedMS > 0 {
		text += fmt.Sprintf(" (plus %.1f s had the fault hit it too)", r.AssumedMS/1000)
	}
	return text
}

// compareWithTwin records a violation if the guest was worse off than the twin that got the given requests.
func (f *fate) compareWithTwin(mode core.Mode, s setup, v *verdict, twinAsks []load.Exchange) {
	watched := period{v.injected, f.watchedUntil}
	measured := longGaps(twinAsks, watched)
	assumed, killed := f.twinFaults(watched)
	kinds, active := f.affectedBy(v.Faults)
	onRequest := s.unmigratable && slices.ContainsFunc(f.faults, func(d done) bool {
		return slices.Contains(plannedWork, d.Fault)
	})
	c := availability.Comparison{
		Mode:        mode,
		Faults:      slices.DeleteFunc(kinds, func(k availability.Kind) bool { return k == availability.Unrelated }),
		Duration:    watched.covered(active),
		Silence:     watched.covered(longGaps(f.asks, watched)),
		TwinSilence: watched.covered(slices.Concat(measured, assumed)),
		Rebooted:    f.bootedByFault,
		Boot:        watched.covered(f.boots(watched.from)),
		Harmed:      onRequest || f.harmed(watched),
	}
	if mode == core.ModeRestart && f.cutOffAfterMove(watched) {
		c.Faults = append(c.Faults, availability.NewHostCutOff)
	}
	if f.lostSeveralNodes() {
		c.Faults = append(c.Faults, availability.Several)
	}

	twinSilence := watched.covered(measured)
	f.Twin = &twinReport{
		Run: v.Run, Guest: f.Guest, GuestMS: ms(c.Silence), TwinMS: ms(twinSilence),
		AssumedMS: ms(c.TwinSilence - twinSilence), Killed: killed, Rebooted: c.Rebooted,
	}
	if killed { // Its clients may have given up before the end.
		c.TwinSilence = watched.length()
	}
	if err := c.Check(); errors.Is(err, availability.ErrRebooted) && !f.Lost {
		f.broken("%v", err)
	} else if err != nil && !f.Lost {
		f.silences++
		f.disturbed("%v", err)
	}
}

// longGaps returns the periods that count as silence.
func longGaps(asks []load.Exchange, watched period) []period {
	return slices.DeleteFunc(gaps(asks, watched), func(p period) bool { return p.length() <= availability.Gap })
}

// twinFaults returns when the faults that were aimed at the guest would have silenced its twin, and whether another
// fault has really killed the twin.
func (f *fate) twinFaults(watched period) (assumed []period, killed bool) {
	for _, d := range f.faults {
		switch {
		case !d.fault.Guest:
			onFirstHost := d.Host == standingAt(f.story, watched.from).Primary
			killed = killed || onFirstHost && (d.killsGuest() || d.killsDisks())
		case !f.ranOn(d):
		case d.killsGuest():
			assumed = append(assumed, period{d.From, watched.until})
		case d.fault.Wish || mayEnd(d.fault, catalogue.EndsGuest):
			assumed = append(assumed, period{d.From, d.Until})
		}
	}
	return assumed, killed
}

// killsGuest reports whether the fault would cost an unprotected guest its memory.
func (d done) killsGuest() bool {
	crash := mayEnd(d.fault, catalogue.EndsGuest) && d.fault.Lasts[1] == 0
	return crash || d.fault.Power || d.fault.Then != "" || mayEnd(d.fault, catalogue.EndsMemory)
}

// blocksGuest reports whether the fault keeps a protected guest on its host from its clients or its disks.
func (d done) blocksGuest() bool {
	cutOff := d.fault.Part == catalogue.PartNetwork && !d.fault.Symptom
	stalled := d.fault.Part == catalogue.PartDisks && d.fault.Storage == catalogue.StorageStall
	return cutOff || stalled || availability.Kind(d.fault.Limit[primary]) == availability.DaemonDown
}

// harmed reports whether the faults justified a reboot. It does not rely on what hamgr says about them. The guests
// write all the time, so one that ran on a failing disk has seen its errors.
func (f *fate) harmed(watched period) bool {
	if f.exposure(f.faults) != notExposed {
		return true
	}
	return slices.ContainsFunc(f.faults, func(d done) bool {
		return f.ranOn(d) && (d.killsGuest() || d.blocksGuest() && f.endured(d, watched) >= core.RebootPatience)
	})
}

// endured returns for how long the guest stayed on a host during its fault.
func (f *fate) endured(d done, watched period) time.Duration {
	var stays []period
	for i, s := range f.story {
		stay := period{s.Time, watched.until}
		if i+1 < len(f.story) {
			stay.until = f.story[i+1].Time
		}
		if s.Primary == d.Host {
			stays = append(stays, stay)
		}
	}
	return period{d.From, d.Until}.covered(stays)
}

// cutOffAfterMove reports whether the guest lost its network on another host than its twin's.
func (f *fate) cutOffAfterMove(watched period) bool {
	first := standingAt(f.story, watched.from).Primary
	return slices.ContainsFunc(f.faults, func(d done) bool {
		return d.fault.Part == catalogue.PartNetwork && d.blocksGuest() && d.Host != first && f.ranOn(d)
	})
}

// lostSeveralNodes reports whether two nodes were out of service together, which can cost the managers their majority.
func (f *fate) lostSeveralNodes() bool {
	nodes := map[string]bool{}
	for _, d := range f.faults {
		stopsNode := d.fault.Part == "" && availability.Kind(d.fault.Limit[primary]) != availability.Unrelated
		if stopsNode && !d.fault.Guest && d.On != catalogue.InTurn {
			nodes[d.Host] = true
		}
	}
	return len(nodes) > 1
}
