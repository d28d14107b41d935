package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/commit"
	"github.com/hamgr/hamgr/test/commit/load"
	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/internal/slowguest"
	"github.com/hamgr/hamgr/test/testbed"
)

// verdict is what became of one run.
type verdict struct {
	Run      int     `json:"run"`
	Steps    []step  `json:"schedule"`
	Faults   []done  `json:"faults"`
	Guests   []*fate `json:"guests"`
	Evidence string  `json:"evidence,omitempty"`

	Departures []departure `json:"departures,omitempty"` // what the fault requires

	Error    string  `json:"error,omitempty"` // why the run could not be completed
	CPUTaken float64 `json:"cpu_taken"`       // the largest share of a busy machine that other programs have had

	from     time.Time
	injected time.Time // when the guests were ready for the first fault
	deaf     bool      // frames were not recorded, so the next run's cannot be judged either
}

// fate is what became of one guest in a run. Times in milliseconds.
type fate struct {
	Guest      string              `json:"guest"`
	Violations []string            `json:"violations,omitempty"` // the first of each kind
	Count      int                 `json:"violation_count,omitempty"`
	Unserved   string              `json:"unserved,omitempty"` // why the guest was not well again, and should have been
	Lost       bool                `json:"lost,omitempty"`     // it is gone, as faults like these may cost it
	Unjudged   []string            `json:"unjudged,omitempty"` // what could not be checked
	Incidental map[commit.Kind]int `json:"incidental,omitempty"`
	Moved      int                 `json:"failovers"`
	OutageMS   float64             `json:"outage_ms"`   // longest time in which no client was answered
	RecoveryMS float64             `json:"recovery_ms"` // from the end of the last fault to protected and answering
	Requests   int                 `json:"requests"`
	Records    int                 `json:"records,omitempty"` // on its disk
	Booted     bool                `json:"booted,omitempty"`  // its memory was lost
	Revived    bool                `json:"revived,omitempty"` // it had to be started manually

	Compared uint64 `json:"compared_bytes,omitempty"` // of its disks, with the replica
	Images   int    `json:"checked_images,omitempty"` // that have passed qemu-img check

	SilenceMS     float64   `json:"silence_ms"` // the part of the longest outage that counts against the limit
	harmless      int       // how many of the violations have left the guest undamaged
	silences      int       // how many of those are only too long a silence
	watchedUntil  time.Time // the end of the availability check
	bootedByFault bool      // Booted at that time

	Delays   []string           `json:"guest_delays,omitempty"` // the silences that the guest has caused in part
	evidence slowguest.Evidence // for Delays
	waited   time.Duration      // by its vCPU for a core, during those

	Twin *twinReport `json:"twin,omitempty"` // nil if it had none

	faults []done // that concern it
	asks   []load.Exchange
	story  []standing

	missing time.Time // when it acknowledged the first write that was later lost; zero if none was

	offered         time.Time // the stale replica that was booted was offered with all writes up to this time
	mayLoseUnsynced bool      // a fault can have discarded data that was not flushed
}

const maxTold = 10 // violations of a run that are listed

func (f *fate) broken(format string, args ...any) {
	f.Count++
	if len(f.Violations) < maxTold {
		f.Violations = append(f.Violations, fmt.Sprintf(format, args...))
	}
}

// disturbed records a violation after which the next run can still use the guest.
func (f *fate) disturbed(format string, args ...any) {
	f.harmless++
	f.broken(format, args...)
}

// excused decides what it means that the guest is not well. A loss that the faults do not
// explain is a broken promise.
func (f *fate) excused(why error) {
	switch {
	case why == nil || f.Lost:
	case why != errLost:
		f.Unserved = why.Error()
	case lossAllowed(f.faults, f.story):
		f.Lost = true
	default:
		f.broken("%v, and these faults do not explain it", why)
	}
}

// outageSeen looks at the answers from an instant on, and counts the failovers. While its user wants the
// guest to stand still, no answer is no outage.
func (f *fate) outageSeen(from time.Time) {
	f.Requests, f.Moved = len(f.asks), failovers(f.story, from)
	if len(f.asks) == 0 {
		return
	}
	end, longest := f.asks[len(f.asks)-1].Got, time.Duration(0)
	for _, d := range f.faults {
		if d.fault.Wish {
			longest, from = max(longest, outage(f.asks, from, d.From)), d.Until
		}
	}
	if from.Before(end) {
		longest = max(longest, outage(f.asks, from, end))
	}
	f.OutageMS = ms(longest)
}

// failovers counts those in a story, from an instant on.
func failovers(story []standing, from time.Time) (n int) {
	for i, s := range story {
		if i > 0 && s.Time.After(from) && s.Phase == core.Recovering && story[i-1].Phase != core.Recovering {
			n++
		}
	}
	return n
}

func (f *fate) jumped() bool {
	return slices.ContainsFunc(f.faults, func(d done) bool { return strings.HasPrefix(d.Fault, "clock-") })
}

// frames adds what the frames showed.
func (f *fate) frames(r commit.Report) {
	excused := excuses(f.faults)
	if f.Booted {
		excused = append(slices.Clone(excused), commit.RolledBack)
	}
	list, n := promises(r, excused)
	for _, b := range list {
		f.broken("%s on %s at %s: %s", b.Kind, b.Host, b.Time.Format("15:04:05.000"), b.Detail)
	}
	f.Count += max(0, n-len(list))
	for _, k := range excused {
		if r.Count[k] > 0 {
			if f.Incidental == nil {
				f.Incidental = map[commit.Kind]int{}
			}
			f.Incidental[k] = r.Count[k]
		}
	}
}

// bad reports whether a guarantee was violated, or could not be checked.
func (f *fate) bad() bool { return f.Count > 0 || f.Unserved != "" || f.unexpectedGap() != "" }

// end is what became of the guest, for people.
func (f *fate) end() string {
	switch {
	case f.Count > 0:
		return fmt.Sprintf("%s VIOLATION: %s", f.Guest, f.Violations[0])
	case f.Unserved != "":
		return fmt.Sprintf("%s UNSERVED: %s", f.Guest, f.Unserved)
	case f.unexpectedGap() != "":
		return fmt.Sprintf("%s NOT JUDGED: %s", f.Guest, f.unexpectedGap())
	case f.Lost:
		return f.Guest + " lost, as both of its copies were"
	}
	return ""
}

// stuck says that a host did not shut down or reboot. What becomes of the guests is not looked at then.
func (v *verdict) stuck() bool {
	for _, d := range v.Faults {
		if d.Stuck != "" {
			v.Guests[0].Unserved = fmt.Sprintf("%s on %s: %s", d.Fault, d.Host, d.Stuck)
			return true
		}
	}
	return false
}

func (v *verdict) any(so func(*fate) bool) bool { return slices.ContainsFunc(v.Guests, so) }

// bad says that the run failed.
func (v *verdict) bad() bool { return v.any((*fate).bad) }

// lost says that there is a guest less, as faults like these may have it.
func (v *verdict) lost() bool { return v.any(func(f *fate) bool { return f.Lost }) }

// over reports whether the run failed or lost a guest.
func (v *verdict) over() bool { return v.bad() || v.lost() }

// needsNewLab reports whether the next run cannot use these guests. An outage that was merely too long does them no harm.
func (v *verdict) needsNewLab() bool {
	return v.deaf || v.Error != "" || v.any(func(f *fate) bool {
		damaged := f.Count > f.harmless
		return damaged || f.Lost || f.Unserved != "" || f.unexpectedGap() != ""
	})
}

// unjudged says that not everything could be checked.
func (v *verdict) unjudged() bool { return v.any(func(f *fate) bool { return len(f.Unjudged) > 0 }) }

// worst is the highest value that any guest has.
func (v *verdict) worst(of func(*fate) float64) (most float64) {
	for _, f := range v.Guests {
		most = max(most, of(f))
	}
	return most
}

func (v *verdict) outage() float64   { return v.worst(func(f *fate) float64 { return f.OutageMS }) }
func (v *verdict) recovery() float64 { return v.worst(func(f *fate) float64 { return f.RecoveryMS }) }

// line is the run for people.
func (v *verdict) line() string {
	var faults, ends []string
	for _, d := range v.Faults {
		text := d.step.String()
		if d.Host != "" {
			text += " (" + d.Host + ")"
		}
		if d.Missed != "" {
			text += ", not done"
		}
		faults = append(faults, text)
	}
	moved := 0
	for _, f := range v.Guests {
		moved += f.Moved
		if end := f.end(); end != "" {
			ends = append(ends, end)
		}
	}
	if v.Error != "" {
		ends = append(ends, fmt.Sprintf("NO VERDICT on %v: %s", v.Steps, v.Error))
	}
	if ends == nil {
		ends = []string{fmt.Sprintf("no answer for %.0f ms (%.0f ms count), %d failovers, well %.1f s after",
			v.outage(), v.worst(func(f *fate) float64 { return f.SilenceMS }), moved, v.recovery()/1000)}
	}
	for _, f := range v.Guests {
		if f.Twin != nil {
			ends = append(ends, f.Guest+" "+f.Twin.String())
		}
		for _, delay := range f.Delays {
			ends = append(ends, f.Guest+" "+delay)
		}
	}
	if v.starved() {
		ends = append(ends, fmt.Sprintf("STARVED (other programs took up to %.0f%% of the CPU time)", 100*v.CPUTaken))
	}
	for _, d := range v.Departures {
		faults = append(faults, d.String())
	}
	return strings.Join(faults, "; ") + ": " + strings.Join(ends, "; ")
}

// plot draws each request's latency, the faults and the cluster's decisions.
func (f *fate) plot(path string, from time.Time) error {
	var samples []client.Sample
	for _, x := range f.asks {
		samples = append(samples, client.Sample{Sent: x.Sent, Latency: x.Got.Sub(x.Sent)})
	}
	var marks []testbed.Mark
	for _, d := range f.faults {
		marks = append(marks, testbed.Mark{Name: d.Fault + " " + d.Host, At: d.From})
		if d.Until.After(d.From) {
			marks = append(marks, testbed.Mark{Name: "over", At: d.Until})
		}
	}
	for i, s := range f.story {
		if s.Time.After(from) && (i == 0 || f.story[i-1].Phase != s.Phase) {
			marks = append(marks, testbed.Mark{Name: fmt.Sprintf("%s %s", s.Phase, s.Primary), At: s.Time})
		}
	}
	return testbed.Timeline(path, "latency of each request", samples, marks)
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
