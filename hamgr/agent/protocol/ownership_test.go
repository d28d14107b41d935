package protocol

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector/lease"
	"github.com/hamgr/hamgr/test/check"
)

const testPatience = 250 * time.Millisecond

// fakeLink is a backup host at some distance, with a clock that only its calls advance.
type fakeLink struct {
	Ownership
	now                 time.Time
	roundTrip, stall    time.Duration // the process stands still for stall in its next sleep
	closed, noManagers  bool
	requests, consulted int
	ended               error // the result of Sleep
}

func (l *fakeLink) Now() time.Time     { return l.now }
func (l *fakeLink) Disconnected() bool { return l.closed }

func (l *fakeLink) Sleep(d time.Duration) error {
	l.now, l.stall = l.now.Add(d+l.stall), 0
	return l.ended
}

func (l *fakeLink) ConfirmOwner() bool {
	l.consulted++
	return !l.noManagers
}

func (l *fakeLink) ask() error {
	asked := l.now
	l.now, l.requests = l.now.Add(l.roundTrip), l.requests+1
	l.Acknowledged(asked, l.now)
	return nil
}

// releases commits an epoch in restart mode, and reports whether its first deadline lets the output leave.
func (l *fakeLink) releases() (bool, error) {
	_ = l.ask()
	until, err := l.RestartDeadline(l, testPatience, false, l.ask)
	return until.After(l.now), err
}

func TestReplyCostsOneRoundTripAtAnyDistance(t *testing.T) {
	for _, roundTrip := range []time.Duration{time.Millisecond, 49 * time.Millisecond, 60 * time.Millisecond, 170 * time.Millisecond} {
		l := &fakeLink{now: time.Unix(1e9, 0), roundTrip: roundTrip}
		for range 100 {
			if released, err := l.releases(); !released || err != nil {
				t.Fatalf("%v: got no release, and the error %v", roundTrip, err)
			}
		}
		if l.requests > 101 || l.consulted > 0 {
			t.Errorf("%v: got %d requests and %d confirmations for 100 epochs", roundTrip, l.requests, l.consulted)
		}
	}
}

func TestOneSlowCommitIsFollowedByAnotherRequest(t *testing.T) {
	l := &fakeLink{now: time.Unix(1e9, 0), roundTrip: time.Second}
	check.Must(t, l.ask())
	l.roundTrip = time.Millisecond
	until, err := l.RestartDeadline(l, testPatience, false, l.ask)
	if err != nil || l.Age(until) != ConfirmedFor || l.requests != 2 || l.consulted > 0 {
		t.Errorf("got %v, %d requests and %d confirmations, want a second request only", err, l.requests, l.consulted)
	}
}

func TestLateReleaseNeedsEvidence(t *testing.T) {
	for name, c := range map[string]struct {
		link fakeLink
		want bool
		err  error
	}{
		"very late":                    {link: fakeLink{roundTrip: lease.Length(testPatience)}, want: true},
		"very late, without managers":  {link: fakeLink{roundTrip: lease.Length(testPatience), noManagers: true}},
		"late, without managers":       {link: fakeLink{roundTrip: ConfirmedFor, noManagers: true}, want: true},
		"late, and disconnected":       {link: fakeLink{roundTrip: ConfirmedFor, closed: true}, err: ErrDisconnected},
		"late, and stopped afterwards": {link: fakeLink{roundTrip: ConfirmedFor, stall: time.Second}},
	} {
		c.link.now = time.Unix(1e9, 0)
		if got, err := c.link.releases(); got != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: got a release: %t, and the error %v", name, got, err)
		}
	}
}

// The backup host may take over while this process is stopped, and a partition may hide the end of the connection.
func TestPauseBeforeALateReleaseUsesUpItsDeadline(t *testing.T) {
	l := &fakeLink{now: time.Unix(1e9, 0), roundTrip: ConfirmedFor, stall: time.Second, noManagers: true}
	check.Must(t, l.ask())
	if until, err := l.CheckpointDeadline(l, testPatience, false); err != nil || until.After(l.now) {
		t.Errorf("got a deadline in %v and the error %v, want one that has passed", until.Sub(l.now), err)
	}
	if _, err := l.CheckpointDeadline(l, testPatience, true); !errors.Is(err, ErrUnconfirmed) {
		t.Errorf("got %v, want %v", err, ErrUnconfirmed)
	}
}

// acknowledgedAgo returns a nearby backup host whose last acknowledgement has a certain age.
func acknowledgedAgo(age time.Duration) *fakeLink {
	l := &fakeLink{now: time.Unix(1e9, 0), roundTrip: time.Millisecond}
	l.Acknowledged(l.now.Add(-age), l.now)
	return l
}

func TestWhenTheBackupHostIsAskedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		age              time.Duration
		distant, expired bool
		want             int
	}{
		"a recent answer":           {},
		"an expired deadline":       {expired: true, want: 1},
		"a late answer":             {age: ConfirmedFor, want: 1},
		"a late one from afar":      {age: ConfirmedFor, distant: true},
		"a very late one from afar": {age: lease.Length(testPatience), distant: true, want: 1},
	} {
		l := acknowledgedAgo(c.age)
		l.distant = c.distant
		if until, err := l.RestartDeadline(l, testPatience, c.expired, l.ask); err != nil || !until.After(l.now) || l.requests != c.want {
			t.Errorf("%s: got %d requests, %v to release and the error %v, want %d", name, l.requests, until.Sub(l.now), err, c.want)
		}
	}

	l := acknowledgedAgo(0)
	if _, err := l.RestartDeadline(l, testPatience, true, func() error { return io.EOF }); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the error of the request", err)
	}
}

func TestBackupHostIsDistantUntilItAnswersInTime(t *testing.T) {
	l := acknowledgedAgo(0)
	l.distant = true
	for _, step := range []struct {
		roundTrip time.Duration
		want      bool
	}{{ConfirmedFor, true}, {time.Millisecond, false}, {ConfirmedFor, false}} {
		l.roundTrip = step.roundTrip
		if check.Must(t, l.ask()); l.distant != step.want {
			t.Errorf("got distant = %t after a round trip of %v", l.distant, step.roundTrip)
		}
	}
}

func TestOnlyARecentCheckpointIsReleasedWithoutAWait(t *testing.T) {
	for name, c := range map[string]struct {
		age            time.Duration
		expired        bool
		wait, deadline time.Duration
	}{
		"recent":  {deadline: ConfirmedFor},
		"expired": {expired: true, wait: CloseDelay, deadline: 2 * CloseDelay},
		"late":    {age: ConfirmedFor, wait: CloseDelay, deadline: 2 * CloseDelay},
	} {
		l := acknowledgedAgo(c.age)
		began := l.now
		until, err := l.CheckpointDeadline(l, testPatience, c.expired)
		if err != nil || l.now.Sub(began) != c.wait || until.Sub(began) != c.deadline || l.consulted > 0 {
			t.Errorf("%s: got a wait of %v, a deadline after %v and the error %v", name, l.now.Sub(began), until.Sub(began), err)
		}
	}
}

func TestConfirmationLastsForThePatienceOfTheManagers(t *testing.T) {
	l := acknowledgedAgo(time.Hour)
	for i, step := range []struct {
		after time.Duration
		want  int
	}{{0, 1}, {testPatience / 2, 1}, {testPatience / 2, 2}} {
		l.now = l.now.Add(step.after)
		if until, err := l.CheckpointDeadline(l, testPatience, false); err != nil || !until.After(l.now) || l.consulted != step.want {
			t.Errorf("step %d: got %d confirmations and the error %v, want %d", i, l.consulted, err, step.want)
		}
	}

	l.ended = io.EOF
	if _, err := l.CheckpointDeadline(l, testPatience, false); !errors.Is(err, io.EOF) {
		t.Errorf("got %v, want the end of the session", err)
	}
}
