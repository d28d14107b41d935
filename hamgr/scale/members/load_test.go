package members

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// TestLoad checks that only a lasting load is reported, and that the report is withdrawn after the same delay.
func TestLoad(t *testing.T) {
	l, said, dropped := &loadMeter{}, core.MemberLoad(""), uint64(1)
	for _, c := range []struct {
		cpu   int
		drops uint64
		lasts time.Duration
		want  core.MemberLoad
	}{
		{95, 0, 29 * time.Second, ""}, {95, 0, 31 * time.Second, core.MemberBusy},
		{60, 0, 29 * time.Second, core.MemberBusy}, {60, 0, 31 * time.Second, ""},
		{50, 3, 31 * time.Second, core.MemberBusy}, {50, 0, 31 * time.Second, ""}, {5, 0, 4 * time.Minute, ""},
		{5, 0, 6 * time.Minute, core.MemberIdle},
	} {
		before := dropped
		dropped += c.drops
		l.note(apiv1.ScaleStats{CPU: c.cpu, Dropped: dropped}, before)
		l.since = time.Now().Add(-c.lasts)
		if said = l.load(said); said != c.want {
			t.Errorf("got %q after %+v, want %q", said, c, c.want)
		}
	}
}
