package status

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file prints hamgr status for one guest. The guest runs on its primary host and is replicated to its backup host.
// An epoch is the time between two checkpoints. A network function (Function in the status) is not a guest, but a
// program that replicates its own state, so it has neither checkpoints nor a mode.

// describeCheckpoints says when the guest's checkpoints are taken.
func describeCheckpoints(p apiv1.ProtectionStatus) string {
	if p.Mode == core.ModeRestart {
		return "disks only, reboots after a host failure"
	}
	if p.MaxPause > 0 && p.Mode == core.Buffer {
		return fmt.Sprintf("checkpoints on demand (started within %s, pause budget %d%% while busy)",
			core.LongWait*p.Epoch, p.MaxPause)
	}
	return "a checkpoint every " + p.Epoch.String()
}

// showDetails prints the table of hamgr status for one guest. The describe functions below each fill in one of its
// rows. An optional row is omitted if its value is empty. Scripts read the wide form, so it keeps the phase during an
// outage, unless the guest is waiting.
func showDetails(w io.Writer, p apiv1.ProtectionStatus, s apiv1.Status, wide bool) {
	showDown(w, p.Verdict.Outage(p.Domain))
	reason := p.Reason
	if p.Verdict.Down() {
		reason = cmp.Or(p.Verdict.Why, reason)
	}
	phase, duration := p.Verdict.Text, lasting(p.Verdict)
	if wide && p.Waiting == "" {
		phase, duration = widePhase(p), command.Since(p.Since)
	}
	if duration != "" {
		phase += ", for " + duration
	}
	backup := p.Verdict.Replica.Host
	if wide {
		backup = p.Backup
	}
	rows := [][]string{
		{"UUID", p.UUID}, {"primary", p.Primary}, {"backup", backup}, {"phase", phase},
		{"reason", reason}, {"generation", fmt.Sprint(p.Generation)},
	}
	if !p.Function {
		rows = append(rows,
			[]string{"mode", describeMode(p) + ", " + describeCheckpoints(p)},
			[]string{"memory", fmt.Sprintf("%d MiB", p.Memory>>20)})
	}
	for _, row := range [][]string{
		{"pending", describePending(p)},
		{"unbuffered", describeUnbuffered(p)},
		{"accepted risks", strings.Join(p.Accept, ", ")},
		{"pinned backup", p.Pinned},
		{"probe", describeProbe(p)},
		{"anti-affinity", describeAntiAffinity(p)},
		{"preferred host", describePreferredHost(s, p)},
		{"starts after", strings.Join(p.After, ", ")},
		{"last rehearsal", describeRehearsal(p)},
		{"verified", describeVerification(p)},
		{"last backup", describeLastBackup(p)},
		{"QEMU", p.OutdatedQEMU},
		{"seed", p.Seeding()},
	} {
		if row[1] != "" {
			rows = append(rows, row)
		}
	}
	for _, line := range apiv1.DescribeProblems(s.ProblemsOf(p.Domain)) {
		rows = append(rows, []string{"warning", line})
	}
	for _, n := range slices.Sorted(maps.Keys(p.Refused)) {
		rows = append(rows, []string{"rejected by", n + ": " + p.Refused[n]})
	}
	switch stats := p.Stats; {
	case p.Phase == core.Off:
		rows = append(rows, []string{ifHostFails(s, p.Primary), s.OffAdvice(p.Protection)})
	case stats == nil:
		rows = append(rows,
			[]string{"statistics", "not available: " + p.Primary + " is not responding or has just started"})
	case stats.Function != nil:
		rows = append(rows, functionRows(*stats)...)
	default:
		if stats.Bottleneck != "" && !stats.Throttled { // A throttled guest has a warning with the same text.
			rows = append(rows, []string{"slowed down", "because " + stats.Bottleneck.Describe(p.Backup)})
		}
		rows = append(rows, checkpointRows(*stats)...)
		rows = append(rows, []string{"clock", describeClock(*stats)})
		if p.Mode != core.ModeRestart {
			rows = append(rows, []string{"timers", describeTimers(*stats)})
		}
		if stats.ReplicaDisk > 0 {
			rows = append(rows, []string{"disks", fmt.Sprintf("%d MiB on %s", stats.ReplicaDisk>>20, p.Backup)})
		}
		if stats.Resync != nil {
			rows = append(rows, []string{"initial sync", stats.Resync.Describe()})
		}
	}
	command.Table(w, "guest\t"+p.Domain, rows)
}

// functionRows returns the statistics of a network function.
func functionRows(stats apiv1.Stats) [][]string {
	f := *stats.Function
	rows := [][]string{
		{"state", fmt.Sprintf("%d entries, about %.1f MiB", f.Entries, float64(f.Bytes)/(1<<20))},
		{"requests", fmt.Sprintf("%d since the program started, %d dropped", f.Turns, stats.Dropped)},
		{"sent", fmt.Sprintf("%.1f MiB to backup hosts, last acknowledged in %.2f ms",
			float64(stats.BytesSent)/(1<<20), f.DelayMS)},
	}
	if f.Address != "" {
		rows = append(rows, []string{"address", f.Address})
	}
	return rows
}

func describePreferredHost(s apiv1.Status, p apiv1.ProtectionStatus) string {
	if note := failbackNote(s, p); note != "" {
		return p.HomeHost() + " (it " + note + ")"
	}
	if home := p.HomeHost(); home != "" && home != p.Primary {
		return home + " (run hamgr balance to move it back)"
	}
	return p.Prefer
}

func describeRehearsal(p apiv1.ProtectionStatus) string {
	if p.Rehearsed.IsZero() {
		return ""
	}
	return "passed at " + p.Rehearsed.Format(time.RFC3339)
}

func describeLastBackup(p apiv1.ProtectionStatus) string {
	if p.Backups.Succeeded.IsZero() {
		return ""
	}
	text := p.Backups.Succeeded.Format(time.RFC3339)
	if at := p.Backups.Newest; at.Node != "" {
		text += ", on " + at.Node + " in " + at.Path
	}
	return text
}

// describeVerification returns the result of the last hamgr verify. It is empty for a guest without disks.
func describeVerification(p apiv1.ProtectionStatus) string {
	switch {
	case !p.Verified.Time.IsZero():
		return p.Verified.Time.Format(time.RFC3339) + ": " + p.Verified.String()
	case p.Disks:
		return "never"
	}
	return ""
}

func describeAntiAffinity(p apiv1.ProtectionStatus) string {
	switch {
	case p.AntiAffinity == "":
		return ""
	case p.Together != "":
		return fmt.Sprintf("group %s (violated: %s)", p.AntiAffinity, p.Together)
	}
	return "group " + p.AntiAffinity
}

func describeProbe(p apiv1.ProtectionStatus) string {
	if p.Probe.URL == "" {
		return ""
	}
	text := fmt.Sprintf("%s, every %s: %s",
		safetext.RedactURLs(p.Probe.URL), p.Probe.Interval, cmp.Or(p.ProbeFailed, "passing"))
	if p.Probe.RestartAfter > 0 {
		text += fmt.Sprintf("; reset after failing for %s (%d of %d resets used in the last hour)",
			p.Probe.RestartAfter, len(p.RecentResets(time.Now())), p.Probe.Restarts)
	}
	return text
}

func describeMode(p apiv1.ProtectionStatus) string {
	if p.WantedMode != "" {
		return fmt.Sprintf("%s (changing to %s)", p.Mode, p.WantedMode)
	}
	return string(p.Mode)
}

// checkpointRows returns the statistics of a guest's checkpoints.
func checkpointRows(stats apiv1.Stats) [][]string {
	zeroPercent := 100 * float64(stats.ZeroPages) / float64(max(stats.Pages, 1))
	var events [][]string
	if n := stats.EventsOverBudget; n > 0 {
		events = [][]string{{"events", fmt.Sprintf("%d watchdog alarms or panics were too frequent to be reported", n)}}
	}
	return slices.Concat([][]string{
		{"epochs", fmt.Sprint(stats.Epochs)},
		// Stood is the share of all time that the guest was paused. Lost is that share without its idle time.
		{"pause", fmt.Sprintf("%.1f ms median, %.1f ms p99; paused %.1f%% of the time (%.1f%% while busy)",
			stats.PauseP50, stats.PauseP99, stats.Stood, stats.Lost)},
	}, stepRows(stats), [][]string{
		{"dirty pages", fmt.Sprintf("%d per epoch, %.0f%% zero pages", stats.DirtyP50, zeroPercent)},
		{"sent", fmt.Sprintf("%.1f MiB, %.1f MiB/s", float64(stats.BytesSent)/(1<<20), stats.Rate/(1<<20))},
		{"output", describeOutput(stats)},
		{"input", describeInput(stats)},
	}, events)
}

// stepRows splits the latency into the steps that were measured.
func stepRows(stats apiv1.Stats) (rows [][]string) {
	add := func(name string, s *apiv1.StepStats, meaning string) {
		if s != nil {
			rows = append(rows, []string{name, fmt.Sprintf("%.1f ms median, %.1f ms p99 (%s)", s.P50, s.P99, meaning)})
		}
	}
	add("batching", stats.Steps.Batching, "collecting output for a checkpoint")
	add("stopping", stats.Steps.Stopping, "pausing the guest and flushing its disks")
	add("saving", stats.Steps.Saving, "reading its devices and changed memory")
	add("commit", &apiv1.StepStats{P50: stats.CommitP50, P99: stats.CommitP99}, "waiting for the backup host")
	return rows
}

// describeClock says how far the guest's clock falls behind. That clock stops while the guest is paused.
func describeClock(stats apiv1.Stats) string {
	switch {
	case stats.ClockKept:
		return fmt.Sprintf("corrected through the guest agent, %.0f ms behind", stats.ClockBehind)
	case stats.ClockProblem == "":
		return "not measured yet"
	case stats.InvariantTSC:
		return "not corrected after a move or a failover: " + stats.ClockProblem
	}
	loss := cmp.Or(stats.ClockLoss, 60*stats.Stood/100) // The average of all pauses is known sooner.
	return fmt.Sprintf("loses up to %.1f s per minute: %s", loss, stats.ClockProblem)
}

// describeTimers says how slow the guest's timers may run. Correcting its clock does not help them.
func describeTimers(stats apiv1.Stats) string {
	switch {
	case stats.InvariantTSC:
		return "keep running during checkpoints, provided that the guest uses its invariant TSC"
	case stats.TimerAdvice == "": // The host has not inspected the guest's timers yet.
		return fmt.Sprintf("run up to %.1f%% slow", stats.Stood)
	case stats.TimerLoss < 0.1:
		return "no recent loss measured"
	}
	return fmt.Sprintf("run up to %.1f%% slow; %s", stats.TimerLoss, stats.TimerAdvice)
}

// describeOutput says what happens to the guest's outgoing packets. Either a backend holds them until the next
// checkpoint, or they are sent immediately, as long as the host has a lease (its permission to run guests).
func describeOutput(stats apiv1.Stats) string {
	switch {
	case stats.Backend != "":
		text := fmt.Sprintf("%s: %d packets held, %d released, %d dropped",
			stats.Backend, stats.Held, stats.Released, stats.Dropped)
		if stats.OutputP50 > 0 {
			text += fmt.Sprintf("; added latency %.1f ms median, %.1f ms p99", stats.OutputP50, stats.OutputP99)
		}
		return text
	case stats.Leased:
		return fmt.Sprintf("not buffered, host lease valid; %d packets dropped without a lease", stats.Dropped)
	}
	return fmt.Sprintf("not buffered; %d packets dropped without a lease", stats.Dropped)
}

// describeInput says how many incoming packets were copied to the backup host, for replay after a failover.
func describeInput(stats apiv1.Stats) string {
	switch {
	case stats.InputProblem != "":
		return stats.InputProblem
	case stats.InputCopied == 0:
		return "no packets copied to the backup host"
	}
	text := fmt.Sprintf("%d packets copied to the backup host, %d stored, %d lost",
		stats.InputCopied, stats.InputKept, stats.InputDropped+stats.InputMissing)
	if stats.InputOverBudget > 0 {
		text += fmt.Sprintf("; %d not copied because they exceeded the budget", stats.InputOverBudget)
	}
	if stats.InputLapse != "" {
		text += "; packets that arrive after a QEMU crash cannot be copied: " + stats.InputLapse
	}
	if replayed := stats.InputReplayed + stats.InputHeard; replayed > 0 {
		text += fmt.Sprintf("; %d replayed after the last failover", replayed)
	}
	return text
}

func describePending(p apiv1.ProtectionStatus) string {
	if p.Verdict.Pending == "" {
		return ""
	}
	return fmt.Sprintf("a %s, for %s; to withdraw it, run hamgr %[1]s --cancel %[3]s",
		p.Verdict.Pending, command.Since(p.Power.Time), shell.Arg(p.Domain))
}
