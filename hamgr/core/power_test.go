package core

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func requestPowerAt(seconds int64, reboot bool) Command {
	c := Command{Kind: StopRequested, Power: &Power{Time: time.Unix(seconds, 0), Reboot: reboot}}
	if reboot {
		c.Kind = RebootRequested
	}
	return c
}

func TestRebootSurvivesAFailover(t *testing.T) {
	c, view, request := newTimelineCluster(t, Buffer), timelineView("", 0), requestPowerAt(1, true)
	c.do(request, Command{Kind: FailOver}, Command{Kind: Restored})
	if e, err := Explain(c.State, view, "g1"); err != nil || !strings.Contains(e.Next, "a reboot has been pending") {
		t.Errorf("got %q and %v, want the pending reboot", e.Next, err)
	}
	c.do(Command{Kind: ShutDown, KeepsReboot: true})
	c.expect(timelineView("h2", time.Minute), "")
	c.expect(view, Start)
	c.do(Command{Kind: Restored}, Command{Kind: Rebooted, Power: request.Power, Cause: "done"})
	if got := c.guest().Power; !got.Done {
		t.Errorf("got %+v, want the reboot done", got)
	}
	c.do(Command{Kind: ShutDown, KeepsReboot: true})
	c.expect(view, CopyOff) // instead of a start
}

func TestPowerRequestEnds(t *testing.T) {
	stop, reboot := requestPowerAt(1, false), requestPowerAt(2, true)
	cancel := func(c Command) Command { return Command{Kind: PowerAbandoned, Power: c.Power, Cause: "cancelled"} }
	poweredOff := Command{Kind: ShutDown, KeepsReboot: true}
	for name, c := range map[string]struct {
		commands      []Command
		pending, done bool
	}{
		"stopped":               {[]Command{stop, {Kind: ShutDown}}, false, true},
		"stop after a failover": {[]Command{stop, {Kind: FailOver}, {Kind: Restored}}, true, false},
		"stop replaces reboot":  {[]Command{reboot, stop, poweredOff}, false, true},
		"destroyed":             {[]Command{reboot, {Kind: ShutDown}}, false, false},
		"start fails":           {[]Command{reboot, poweredOff, {Kind: Start}, {Kind: ShutDown}}, false, false},
		"lost":                  {[]Command{stop, {Kind: GoSolo}, {Kind: MarkLost}}, false, false},
		"cancelled":             {[]Command{stop, cancel(stop)}, false, false},
		"late outcome":          {[]Command{stop, reboot, cancel(stop)}, true, false},
		"a log of level 6":      {[]Command{{Kind: RebootRequested}, {Kind: ShutDown}}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := newTimelineCluster(t, Buffer)
			cluster.do(c.commands...)
			if got := cluster.guest().Power; got.Pending() != c.pending || got.Done != c.done {
				t.Errorf("got %+v, want pending: %v, done: %v", got, c.pending, c.done)
			}
			if cluster.guest().Phase == Off {
				cluster.expect(timelineView("", 0), CopyOff) // instead of a start
				if err := cluster.try(reboot); !errors.Is(err, ErrWrongPhase) {
					t.Errorf("got %v for a reboot of a guest that is off, want a refusal", err)
				}
			}
		})
	}
}

func TestNoResetDuringARequestedStop(t *testing.T) {
	c, stop := newTimelineCluster(t, Buffer), requestPowerAt(1, false)
	p := c.guest()
	p.Probe.Restarts = 3
	c.Protections["g1"] = p
	c.do(stop)
	if err := c.try(Command{Kind: Reset, Time: stop.Power.Time.Add(PowerLimit - 1)}); !errors.Is(err, ErrWrongPhase) {
		t.Errorf("got %v, want the reset refused", err)
	}
	c.do(Command{Kind: Reset, Time: stop.Power.Time.Add(PowerLimit)})
}

func TestNoResetAfterACancelledStop(t *testing.T) {
	c, stop := newTimelineCluster(t, Buffer), requestPowerAt(1, false)
	p := c.guest()
	p.Probe.Restarts = 3
	c.Protections["g1"] = p
	c.do(stop, Command{Kind: PowerAbandoned, Power: &Power{Time: stop.Power.Time, Cancelled: true}, Cause: "cancelled"})
	reset := Command{Kind: Reset, Time: stop.Power.Time.Add(time.Minute)}
	if err := c.try(reset); !errors.Is(err, ErrWrongPhase) {
		t.Errorf("got %v, want the reset refused while the guest may be shutting down", err)
	}
	if c.do(Command{Kind: ShutDown}); c.guest().Power.InProgress(reset.Time) {
		t.Error("the stop is still in progress although the guest is off")
	}
}

func TestStopSurvivesAnAutomaticRestart(t *testing.T) {
	c := newTimelineCluster(t, ModeRestart)
	c.do(requestPowerAt(1, false), Command{Kind: GoSolo}, Command{Kind: MarkLost, Stopped: true})
	c.do(Command{Kind: Restart, Backup: c.guest().Primary})
	if got := c.guest().Power; !got.Pending() {
		t.Errorf("got %+v, want the stop still pending", got)
	}
}
