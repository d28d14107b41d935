package testbed

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/client"
	"github.com/hamgr/hamgr/test/internal/driver"
)

// Scenario protects g1 on h1, takes its host away and watches what a client sees.
type Scenario struct {
	*Bed
	Say   func(what string)
	Show  func(text string)
	Every time.Duration // between two requests of the client, in the mean
	Seed  uint64        // of these intervals
	// Watch is how long the latencies are measured without and with protection. If it is 0, one response suffices.
	Watch time.Duration

	report Report
	client *Client
	backup string // when h1 loses power
	marks  []Mark
}

// watch runs the client for a time on the hosts' clocks, and returns its median latency.
func (s *Scenario) watch(ctx context.Context) (median float64, err error) {
	from := time.Now()
	if err := s.client.More(ctx, 20); err != nil {
		return 0, err
	}
	time.Sleep(time.Until(from.Add(time.Duration(s.slow()) * s.Watch)))
	return Median(s.client.Samples(), from, time.Now()), nil
}

// Run goes through it all.
func (s *Scenario) Run(ctx context.Context) (Report, error) {
	ctx, cancel := context.WithTimeout(ctx, s.patience*5*time.Minute)
	defer cancel()
	steps := []func(context.Context) error{s.begin, s.protect, s.powerOff, s.protectedAgain, s.comesBack, s.end}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return s.report, err
		}
	}
	return s.report, nil
}

func (s *Scenario) begin(ctx context.Context) error {
	if err := s.WaitCluster(ctx); err != nil {
		return err
	}
	s.versions(ctx)
	if s.patience > 1 {
		s.Say("hamgr check (on each host; what it finds out about QEMU need not be found out in a hurry later)")
		if err := s.Check(ctx); err != nil {
			return err
		}
	}
	s.Say("virsh define g1; virsh start g1 (on h1)")
	if err := s.StartGuest(ctx, "h1", 128); err != nil {
		return err
	}
	s.Say(fmt.Sprintf("a client asks g1 over one TCP connection (seed %d)", s.Seed))
	s.client = s.StartClient(ctx, s.Every, s.Seed)
	var err error
	s.report.LatencyMS.UnprotectedP50, err = s.watch(ctx)
	return err
}

func (s *Scenario) versions(ctx context.Context) {
	q, _ := s.Host("h1").Exec(ctx, "qemu-system-x86_64", "--version")
	if f := strings.Fields(q); len(f) > 3 {
		s.report.QEMU = f[3]
	}
	v, _ := s.Host("h1").Exec(ctx, "libvirtd", "--version")
	if f := strings.Fields(v); len(f) > 2 {
		s.report.Libvirt = f[2]
	}
}

func (s *Scenario) protect(ctx context.Context) error {
	s.Say("hamgr protect g1")
	s.mark("protect")
	text, err := s.Protect(ctx, "h1", "g1")
	s.Show(text)
	if err != nil {
		return err
	}
	if s.report.LatencyMS.ProtectedP50, err = s.watch(ctx); err != nil {
		return err
	}
	st, err := s.Status(ctx, "h1")
	if err != nil {
		return err
	}
	s.measured(st)
	if err := s.runsUnder(ctx); err != nil {
		return err
	}
	text, err = s.Hamgr(ctx, "h1", "status")
	s.Show(text)
	return err
}

func (s *Scenario) measured(st apiv1.Status) {
	if len(st.Protections) != 1 || st.Protections[0].Stats == nil {
		return
	}
	p := st.Protections[0]
	s.report.EpochMS = float64(p.Epoch) / 1e6
	s.report.Backend = p.Stats.Backend
	s.report.PauseMS.P50, s.report.PauseMS.P99 = p.Stats.PauseP50, p.Stats.PauseP99
	s.report.CommitMS.P50, s.report.CommitMS.P99 = p.Stats.CommitP50, p.Stats.CommitP99
}

// runsUnder records the accelerator, the use of vhost and the AppArmor mode of the guest's QEMU.
func (s *Scenario) runsUnder(ctx context.Context) error {
	const look = `pid=$(cat /run/libvirt/qemu/g1.pid)
case $(virsh qemu-monitor-command --hmp g1 'info kvm') in *enabled*) echo kvm;; *) echo tcg;; esac
readlink /proc/$pid/fd/* | grep -c vhost-net || true
sed -n 's/.*(\(.*\)).*/\1/p' /proc/$pid/attr/current 2>/dev/null || true`
	text, err := s.Bed.Run(ctx, "h1", look)
	if err != nil {
		return err
	}
	said := append(strings.Split(strings.TrimSpace(text), "\n"), "")
	s.report.Accel, s.report.VHost, s.report.AppArmor, s.report.Slow = said[0], said[1] != "0", said[2], s.slow()
	return nil
}

func (s *Scenario) powerOff(ctx context.Context) error {
	before, err := s.AwaitProtected(ctx, "h2", 2*time.Minute)
	if err != nil {
		return err
	}
	s.backup = before.Backup
	s.Say("h1 loses power")
	at, err := s.Host("h1").PowerOff()
	if err != nil {
		return err
	}
	s.marks = append(s.marks, Mark{"power-off", at})
	_, err = s.WaitStatus(ctx, "h2", 2*time.Minute, "g1 runs on another host", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Primary != "h1" && g.Phase != core.Recovering
	})
	if err != nil {
		return err
	}
	return s.decided(ctx, at)
}

// decided takes the times of the failover from the cluster's own events.
func (s *Scenario) decided(ctx context.Context, at time.Time) error {
	decided, running, err := s.LastFailover(ctx, "h2")
	if err != nil {
		return err
	}
	s.marks = append(s.marks, Mark{"detected", decided}, Mark{"running", running})
	s.report.DetectMS, s.report.RestoreMS = ms(decided.Sub(at)), ms(running.Sub(decided))
	s.Say(fmt.Sprintf("detected after %.0f ms, running again %.0f ms later", s.report.DetectMS, s.report.RestoreMS))
	return nil
}

func (s *Scenario) protectedAgain(ctx context.Context) error {
	newBackup := driver.Where("with a new backup host", func(g apiv1.ProtectionStatus) bool {
		return g.Backup != "" && g.Backup != "h1"
	})
	g, err := s.AwaitProtected(ctx, "h2", 2*time.Minute, driver.On(s.backup), newBackup)
	if err != nil {
		return err
	}
	since := s.Time(g.Since)
	s.marks = append(s.marks, Mark{"protected again", since})
	s.report.Reprotected, s.report.ReprotectMS = true, ms(since.Sub(s.at("running")))
	if _, err := s.watch(ctx); err != nil {
		return err
	}
	text, err := s.Hamgr(ctx, "h2", "status")
	s.Show(text)
	return err
}

// comesBack gives h1 its power again. It joins by itself, and takes the replica of a host that is emptied.
func (s *Scenario) comesBack(ctx context.Context) error {
	s.Say("h1 has power again")
	if err := s.Host("h1").Start(); err != nil {
		return err
	}
	if err := s.WaitCluster(ctx); err != nil {
		return err
	}
	st, err := s.Status(ctx, "h1")
	if err != nil {
		return err
	}
	other := st.Protections[0].Backup
	s.Say("hamgr drain " + other)
	if text, err := s.Tell(ctx, "h1", "drain", other, "--yes"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	usesH1 := driver.Where("with h1", func(g apiv1.ProtectionStatus) bool { return g.Backup == "h1" || g.Primary == "h1" })
	if _, err := s.AwaitProtected(ctx, "h1", 2*time.Minute, usesH1); err != nil {
		return err
	}
	text, err := s.Hamgr(ctx, "h1", "status")
	s.Show(text)
	if err != nil {
		return err
	}
	text, err = s.Tell(ctx, "h1", "undrain", other)
	if err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return nil
}

func (s *Scenario) end(context.Context) error {
	r := s.client.Stop()
	s.report.TCPReset, s.report.Lost, s.report.RolledBack = r.TCPReset, r.Lost, r.RolledBack
	s.report.Requests, s.report.ClientError = r.Requests, r.Error
	s.report.samples, s.report.marks = s.client.Samples(), s.marks
	s.report.OutageMS = ms(Outage(s.report.samples, s.at("power-off"), s.slow()))
	return s.alarms()
}

func (s *Scenario) alarms() error {
	list, err := s.Alarms()
	if err != nil {
		return err
	}
	for _, a := range distinctAlarms(list) {
		s.Show(describeAlarm(a))
		if a.Event.Type == "compute.host.down" && s.report.AlarmMS == 0 { // The next leader may repeat the alarm.
			s.report.AlarmMS = ms(a.Received.Sub(s.at("detected")))
		}
	}
	if s.report.AlarmMS == 0 {
		return fmt.Errorf("the inspector was not told that h1 is down: %+v", list)
	}
	return nil
}

func (s *Scenario) mark(name string) { s.marks = append(s.marks, Mark{name, time.Now()}) }

func (s *Scenario) at(name string) time.Time {
	i := slices.IndexFunc(s.marks, func(m Mark) bool { return m.Name == name })
	return s.marks[i].At
}

// LastFailover returns the times of the last failover, from the events that a host reports.
func (b *Bed) LastFailover(ctx context.Context, host string) (decided, running time.Time, err error) {
	events, err := b.Events(ctx, host)
	for _, e := range events {
		switch e.Kind {
		case core.FailOver:
			decided, running = b.Time(e.Time), time.Time{}
		case core.Restored:
			running = b.Time(e.Time)
		}
	}
	if err == nil && (decided.IsZero() || !running.After(decided)) {
		err = fmt.Errorf("no failover among the events: %+v", events)
	}
	return decided, running, err
}

// Outage returns the longest time without a response in the 20 s after an instant. The hosts' clocks may be slowed.
func Outage(samples []client.Sample, at time.Time, slow int) time.Duration {
	return LongestGap(samples, at, at.Add(time.Duration(slow)*20*time.Second))
}

// LongestGap is the longest time without an answer between two moments.
func LongestGap(samples []client.Sample, from, to time.Time) (longest time.Duration) {
	last := from
	for _, x := range samples {
		if got := x.Sent.Add(x.Latency); got.After(from) && got.Before(to) {
			longest, last = max(longest, got.Sub(last)), got
		}
	}
	return longest
}

// Median returns the median latency of the requests that were sent between two times, in milliseconds.
func Median(samples []client.Sample, from, to time.Time) float64 {
	var l []time.Duration
	for _, x := range samples {
		if x.Sent.After(from) && x.Sent.Before(to) {
			l = append(l, x.Latency)
		}
	}
	if len(l) == 0 {
		return 0
	}
	slices.Sort(l)
	return ms(l[(len(l)-1)/2])
}

func ms(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// describeAlarm returns the demo's line for an alarm.
func describeAlarm(a Alarm) string {
	d := a.Event.Details
	hosts := strings.TrimSuffix(d["hostname"]+" -> "+d["target"], " -> ")
	return fmt.Sprintf("  inspector: %-28s %s\n", a.Event.Type, strings.TrimSuffix(hosts+": "+d["cause"], ": "))
}
