package primary

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestOnlyTheGuestsOwnFailuresAreEvidence(t *testing.T) {
	working, err := routeTo(t.Context(), core.Probe{URL: "tcp://127.0.0.1:80", Timeout: time.Minute})
	check.Must(t, err)
	other := working
	other.link++
	dial := func(errno unix.Errno) error {
		return &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", errno)}
	}
	timeout := context.DeadlineExceeded
	for name, c := range map[string]struct {
		verdict  error
		evidence bool
	}{
		"connection refused":     {judgeNetwork(dial(unix.ECONNREFUSED), working, working, nil), true},
		"no answer to ARP":       {judgeNetwork(dial(unix.EHOSTUNREACH), working, working, nil), true},
		"timeout":                {judgeNetwork(timeout, working, working, nil), true},
		"no route":               {judgeNetwork(dial(unix.ENETUNREACH), working, working, nil), false},
		"out of descriptors":     {judgeNetwork(dial(unix.EMFILE), working, working, nil), false},
		"DNS is down":            {judgeNetwork(&net.DNSError{}, working, working, nil), false},
		"another route":          {judgeNetwork(timeout, working, other, nil), false},
		"the gateway is down":    {judgeNetwork(timeout, working, route{}, errors.New("not responding")), false},
		"never reached":          {judgeNetwork(timeout, route{}, working, nil), false},
		"the agent is silent":    {judgeAgent(fmt.Errorf("libvirt: %w", virt.ErrNoAgent)), true},
		"there is no channel":    {judgeAgent(virt.ErrAgentNotConfigured), false},
		"libvirt does not react": {judgeAgent(timeout), false},
	} {
		if got := c.verdict != nil && !errors.Is(c.verdict, errInconclusive); got != c.evidence {
			t.Errorf("%s: got evidence %v (%v), want %v", name, got, c.verdict, c.evidence)
		}
	}
}

func TestResetNeedsAnUnbrokenRunOfEvidence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, resets, elsewhere := asked(t), 0, false
		s.set(func() {
			s.now.Probe.RestartAfter, s.now.Probe.Restarts = 10*time.Second, 2
			s.excused = func(core.Protection) bool { return false }
			s.reachedElsewhere = func(context.Context, core.Protection) bool { return elsewhere }
			s.reset = func(context.Context) error {
				resets++
				return nil
			}
		})
		for i, step := range []struct {
			answer          error
			elsewhere, away bool
			seconds, resets int
		}{
			{answer: inconclusive(context.DeadlineExceeded), seconds: 60},
			{answer: errRefused, seconds: 9},
			{answer: inconclusive(context.DeadlineExceeded), seconds: 1},
			{answer: errRefused, elsewhere: true, seconds: 61},
			{answer: errRefused, away: true, seconds: 60},
			{answer: errRefused, seconds: 5}, // the time without a cluster does not count
			{answer: errRefused, seconds: 6, resets: 1},
		} {
			s.set(func() { s.answer, s.away, elsewhere = step.answer, step.away, step.elsewhere })
			if s.rounds(step.seconds); resets != step.resets || s.failed() == "" {
				t.Fatalf("step %d: got %d resets and the alarm %q, want %d and an alarm", i, resets, s.failed(), step.resets)
			}
		}
	})
}

func TestHeldOutputExcusesTheGuest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := outputWatch{quiet: time.Minute}
		o := core.Protection{Order: core.Order{Mode: core.Buffer}, Owner: core.Owner{Phase: core.Protected}}
		for i, step := range []struct {
			after   time.Duration
			epochs  uint64
			stalled bool
		}{{0, 5, false}, {time.Minute, 5, false}, {time.Minute, 5, true}, {time.Second, 6, false}} {
			time.Sleep(step.after)
			if got := w.stalled(o, step.epochs); got != step.stalled {
				t.Errorf("step %d: got stalled %v, want %v", i, got, step.stalled)
			}
		}
	})
}
