package core

import (
	"errors"
	"strings"
	"testing"
)

// runsUnflushedOnH2 returns a cluster whose guest has failed over from h1 to a stalled disk.
func runsUnflushedOnH2(t *testing.T) *runningCluster {
	c := newRunningCluster(t)
	c.only(Order{Domain: "g1", Disks: true, Autostart: true})
	replica := c.guest().Generation
	c.commit("g1", Command{Kind: FailOver})
	c.commit("g1", Command{Kind: RunsUnflushed, Backup: "h1", DisksSince: replica})
	if _, due := c.guest().ReportUnclean(); due {
		t.Error("got a question for the operator while h1 may still continue the guest")
	}
	c.commit("g1", Command{Kind: Restored})
	return c
}

func TestUnflushedDisksSupersedeNoOtherCopy(t *testing.T) {
	c := runsUnflushedOnH2(t)
	before := c.guest().DiskCopies()[0].State
	c.commit("g1", Command{Kind: Flushed})
	events := len(c.Events)
	c.commit("g1", Command{Kind: Flushed})
	if after := c.guest().DiskCopies()[0].State; before != CopyUnknown || after != CopyUpToDate || len(c.Events) != events {
		t.Errorf("got %s and then %s, want them up to date only after one flush; events: %+v", before, after, c.Events)
	}
}

func TestUncleanDisksWaitForAChoice(t *testing.T) {
	for _, host := range []string{"h1", "h2"} {
		t.Run(host, func(t *testing.T) {
			c := runsUnflushedOnH2(t)
			c.commit("g1", Command{Kind: MarkLost, Stopped: true})
			c.commit("g1", Command{Kind: HostBooted})
			report, due := c.guest().ReportUnclean()
			c.commit("g1", report)
			if _, again := c.guest().ReportUnclean(); !due || again || !strings.Contains(report.Cause, "h2 are unclean") {
				t.Errorf("got %q, due = %t and then %t; want one report", report.Cause, due, again)
			}
			next := newInspector(c.State, c.view).lost(c.guest())
			if next.Kind != "" || !strings.Contains(next.why(), "to choose") {
				t.Fatalf("got %+v, want to wait for an operator", next)
			}

			c.commit("g1", Command{Kind: CopyChosen, Backup: host})
			c.commit("g1", Command{Kind: RunsUnflushed, Backup: "h1"}) // A repeated report changes nothing.
			c.commit("g1", Decide(c.State, c.view)[0])
			c.commit("g1", Command{Kind: Restored})
			p := c.guest()
			if stays := host == "h2"; p.Primary != host || p.Unflushed.Accepted != stays || (p.Unflushed.Host != "") != stays {
				t.Errorf("got g1 on %s with %+v", p.Primary, p.Unflushed)
			}
		})
	}
}

func TestUnflushedDisksNeedAPreviousHost(t *testing.T) {
	c := runsUnflushedOnH2(t)
	for _, host := range []string{"", "h2"} {
		report := propose(c.guest(), Command{Kind: RunsUnflushed, Backup: host}).Command
		if err := Apply(&c.State, c.Index+1, report); !errors.Is(err, ErrBadCommand) {
			t.Errorf("%q: got %v, want ErrBadCommand", host, err)
		}
	}
}

// The start on h1 can still fail, and the operator may then choose the unclean disks after all.
func TestUnflushedDisksAreRememberedUntilTheGuestRunsElsewhere(t *testing.T) {
	c := runsUnflushedOnH2(t)
	c.commit("g1", Command{Kind: MarkLost, Stopped: true})
	report, _ := c.guest().ReportUnclean()
	c.commit("g1", report)
	c.commit("g1", Command{Kind: CopyChosen, Backup: "h1"})
	c.commit("g1", Command{Kind: CopySwitched, Backup: "h1"})
	if got := c.guest().Unflushed; got.Host != "h2" {
		t.Errorf("got %+v, want the disks on h2 still recorded as unflushed", got)
	}
}
