package replication

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/input"
)

// TestInputLoss checks that a blocked tunnel is reported until ten seconds have passed without loss, and that an
// occasional lost packet is not.
func TestInputLoss(t *testing.T) {
	now := time.Unix(1, 0)
	var l inputLoss
	see := func(after time.Duration, sent, lost uint64, problem string) {
		t.Helper()
		now = now.Add(after)
		l.observe(now, sent, lost)
		if (l.problem == "") != (problem == "") || !strings.HasSuffix(l.problem, problem) {
			t.Errorf("%q, want %q", l.problem, problem)
		}
	}
	see(0, 0, 0, "")
	see(time.Second, 1000, 9, "")
	see(time.Second/2, 1100, 109, "") // too early to say
	see(time.Second/2, 2000, 1009, "1000 of 1000 lost in 1s")

	for range calmWindows - 1 {
		see(time.Second, 2000, 1009, "1000 of 1000 lost in 1s")
	}
	see(time.Second, 2000, 1009, "") // nothing sent, nothing lost
	see(time.Second, 3000, 1019, "10 of 1000 lost in 1s")
	see(time.Second, 4000, 1010, "10 of 1000 lost in 1s") // some were only late
	see(time.Second, 4005, 1026, ": 16 lost recently")
	l.stop(errors.New("no VXLAN"))
	see(time.Minute, 5000, 1010, "no VXLAN")
}

func TestOnlyTheGuestsOwnTrafficOverBudgetDegradesIt(t *testing.T) {
	for _, c := range []struct {
		stats             input.MirrorStats
		degraded, flooded string
	}{
		{input.MirrorStats{Copied: 1000, OverBudget: 1, FloodOverBudget: 1}, "", ""},
		{input.MirrorStats{Copied: 10, FloodOverBudget: 90}, "",
			"copies of broadcasts and multicast exceed their budget: 90 of 100 lost in 1s"},
		{input.MirrorStats{Copied: 10, OverBudget: 30},
			"copies of incoming packets exceed their budget on the link to the backup host: 30 of 40 lost in 1s", ""},
	} {
		i, stats := inputCopies{}, NewStats()
		i.budget.observe(time.Now(), c.stats)
		if i.problem() != c.degraded || i.budget.flooded.problem != c.flooded {
			t.Errorf("%+v: got %q and %q", c, i.problem(), i.budget.flooded.problem)
		}
		stats.input(c.stats, i.answer, "")
		if got := stats.Snapshot().InputOverBudget; got != c.stats.OverBudget+c.stats.FloodOverBudget {
			t.Errorf("%+v: got %d packets over budget in the status", c, got)
		}
	}
}

func TestQuietGuestIsDegradedOnlyIfItsLossesAddUp(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond, lostEvery uint64
		firstAlarm           int // in seconds; 0 if there is none
	}{
		"0.1% of 50 packets a second": {50, 1000, 0},
		"0.5% of 5 packets a second":  {5, 200, 0},
		"5% of 50 packets a second":   {50, 20, 4},
		"each of 1 packet a second":   {1, 1, minLost},
	} {
		var l inputLoss
		for second := 1; second < 3600; second++ {
			sent := uint64(second) * c.perSecond
			l.observe(time.Unix(int64(second), 0), sent, sent/c.lostEvery)
			if want := c.firstAlarm > 0 && second >= c.firstAlarm; (l.problem != "") != want {
				t.Fatalf("%s: got the problem %q after %d s", name, l.problem, second)
			}
		}
	}
}

func TestLossesThatAreFewOrRareAreNoProblem(t *testing.T) {
	type counters struct {
		after      time.Duration
		sent, lost uint64
	}
	for name, steps := range map[string][]counters{
		"many of very many":  {{time.Second, 100 * 100 * minLost, 2 * minLost}},
		"a few now and then": {{time.Second, 1, 1}, {maxWindow, minLost - 1, minLost - 1}, {time.Second, minLost + 1, minLost + 1}},
	} {
		l, now := inputLoss{}, time.Unix(1, 0)
		for _, s := range steps {
			now = now.Add(s.after)
			if l.observe(now, s.sent, s.lost); l.problem != "" {
				t.Errorf("%s: got the problem %q", name, l.problem)
			}
		}
	}
}
