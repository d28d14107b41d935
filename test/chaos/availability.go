package main

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/catalogue"
	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/internal/availability"
	"github.com/hamgr/hamgr/test/lab"
)

// guestBoot is the longest time that an emulated guest may take to boot. Silence beyond that counts as an outage. The
// time in which its vCPU waits for a core is added, up to the same amount, because the lab's other guests keep running.
const guestBoot = 45 * time.Second

// slowdown returns the factor for all limits. UML hosts are configured with four times the default timeouts.
func (w *world) slowdown() int {
	if w.labKind == lab.UML {
		return 4
	}
	return 1
}

// stopWatching ends the period of the availability check, for example before the test itself moves the guest.
func (f *fate) stopWatching() {
	if f.watchedUntil.IsZero() {
		f.watchedUntil, f.bootedByFault = time.Now(), f.Booted
	}
}

// checkAvailability records a violation if the guest was disturbed more than the faults of the run allow.
func (f *fate) checkAvailability(mode core.Mode, faults []done, from time.Time, slowdown int) {
	f.stopWatching()
	kinds, active := f.affectedBy(faults)
	limit := availability.For(mode, kinds...)
	if slices.Equal(kinds, []availability.Kind{availability.DaemonDown}) { // The wait ends when the daemon is back.
		limit.Silence = min(limit.Silence, active[0].length()+availability.For(mode, availability.ProcessFails).Silence)
	}
	watched := period{from, f.watchedUntil}
	excused := append(f.boots(from), f.guestDelays(watched)...)
	limit.Silence *= time.Duration(slowdown)
	if limit.PlusDuration {
		excused = append(excused, active...)
	}
	longest, when := silence(f.asks, watched, excused)
	outcome := availability.Outcome{
		Mode:       mode,
		Silence:    longest,
		FailedOver: failovers(f.story, from) > failovers(f.story, f.watchedUntil),
		Rebooted:   f.bootedByFault,
	}
	f.SilenceMS = ms(outcome.Silence)
	if err := limit.Check(outcome); err != nil && !f.Lost {
		if outcome.Silence = 0; limit.Check(outcome) == nil {
			f.silences++
		}
		f.disturbed("%v (the longest silence was from %s to %s)", err,
			when.from.Format(time.StampMilli), when.until.Format(time.StampMilli))
	}
}

// guestDelays returns the parts of the silences in which the guest was reachable, but too slow to respond. It also
// describes them for the report.
func (f *fate) guestDelays(watched period) (periods []period) {
	for _, gap := range gaps(f.asks, watched) {
		if gap.length() <= availability.Gap {
			continue
		}
		if d := f.evidence.Delay(gap.from, gap.until); d.Excused() > 0 {
			periods, f.waited = append(periods, period{d.From, d.From.Add(d.Excused())}), f.waited+d.Waited
			f.Delays = append(f.Delays, fmt.Sprintf("was silent for %d ms: %s", gap.length().Milliseconds(), d.Describe(gap.from)))
		}
	}
	return periods
}

// affectedBy returns the kinds and periods of the faults that could affect the guest. A fault on all hosts has one kind.
func (f *fate) affectedBy(faults []done) (kinds []availability.Kind, active []period) {
	for _, d := range faults {
		// A fault whose script failed counts too, because it may have taken effect in part.
		if d.Host == "" || d.fault.Guest && d.Guest != f.Guest {
			continue
		}
		active = append(active, period{d.From, d.Until})
		kind := d.kindFor(f.story)
		once := d.On == catalogue.All || d.On == catalogue.InTurn && kind == availability.Unrelated
		if !once || !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	return kinds, active
}

// kindFor returns the limit that the fault declares for the role that its host had in a guest's story.
func (d done) kindFor(story []standing) availability.Kind {
	if kind, declared := d.fault.Limit[catalogue.All]; declared && d.On == catalogue.All {
		return availability.Kind(kind)
	}
	then := standingAt(story, d.From)
	return cmp.Or(availability.Kind(d.fault.Limit[then.roleOf(d.Host)]), availability.Unrelated)
}

// boots returns the periods in which a rebooted guest was booting: from its start by hamgr or by its user until its
// first response.
func (f *fate) boots(from time.Time) (periods []period) {
	if !f.bootedByFault {
		return nil
	}
	add := func(host string, start time.Time) {
		end := start.Add(2 * guestBoot)
		answered := func(x load.Exchange) bool { return x.Err == nil && x.Got.After(start) }
		if i := slices.IndexFunc(f.asks, answered); i >= 0 {
			end = earlier(end, f.asks[i].Got)
		}
		end = earlier(end, start.Add(guestBoot+f.evidence.Waited(host, start, end)))
		periods = append(periods, period{start, end})
	}
	for _, s := range f.story {
		if s.Phase == core.Solo && s.Time.After(from) {
			add(s.Primary, s.Time)
		}
	}
	for _, d := range f.faults {
		if mayEnd(d.fault, catalogue.EndsMemory) {
			add(d.Host, d.Until)
		}
	}
	return periods
}
