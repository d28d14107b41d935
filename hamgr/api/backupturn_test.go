package api

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestBackupTurn(t *testing.T) {
	type claim = core.BackupClaim
	type request = apiv1.BackupClaimRequest
	now := tonight.Add(time.Hour)
	earlier, yesterday := tonight.Add(-time.Minute), tonight.Add(-24*time.Hour)

	for _, c := range []struct {
		name    string
		last    claim
		q       request // from h1
		replica string
		want    string
	}{
		{"the replica's host", claim{}, request{}, "h1", "granted"},
		{"the replica's host is down", claim{}, request{}, "", "granted"},
		{"another host", claim{}, request{}, "h2", "wait"},
		{"the replica's host has no timer", claim{}, request{WaitedS: 20}, "h2", "granted"},
		{"its timer fires later", claim{Node: "h2", Run: yesterday, Done: true}, request{WaitedS: 3600}, "h2", "wait"},
		{"its timer is gone", claim{Node: "h2", Run: yesterday, Done: true}, request{WaitedS: 3900}, "h2", "granted"},
		{"it has failed", claim{Node: "h2", Run: earlier}, request{}, "h2", "granted"},
		{"it is at work", claim{Node: "h2", Run: earlier, Running: true, Renewed: now}, request{}, "h1", "wait"},
		{"it has died", claim{Node: "h2", Run: earlier, Running: true, Renewed: tonight}, request{}, "h2", "granted"},
		{"the clock was set back", claim{Node: "h2", Running: true, Renewed: now.Add(time.Hour)}, request{}, "", "granted"},
		{"it has finished", claim{Node: "h2", Run: earlier, Done: true}, request{Repeat: true}, "h1", "skip"},
		{"it finished yesterday's late", claim{Node: "h2", Run: yesterday, Done: true, Renewed: now}, request{}, "h1", "granted"},
		{"it uses another directory", claim{Node: "h2", Dir: "/b", Run: earlier, Done: true}, request{}, "h1", "granted"},
		{"a retry of --all", claim{Node: "h1", Run: earlier, Done: true}, request{}, "h1", "skip"},
		{"an hourly timer", claim{Node: "h1", Run: earlier, Done: true}, request{Repeat: true}, "h2", "granted"},
		{"a renewal", claim{Node: "h1", Run: tonight, Running: true}, request{}, "h2", "granted"},
		{"a delayed renewal", claim{Node: "h1", Run: tonight, Done: true}, request{Repeat: true}, "h1", "skip"},
		{"the end of a lost claim", claim{Node: "h2", Run: earlier, Running: true}, request{End: true}, "h1", "skip"},
	} {
		c.q.Node, c.q.Run, c.q.Since = "h1", tonight, midnight
		if got := backupTurn(c.last, c.q, c.replica, now); verdictOf(got) != c.want {
			t.Errorf("%s: got %+v, want %s", c.name, got, c.want)
		}
	}
}
