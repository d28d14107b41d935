package api

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var (
	midnight = time.Date(2020, 1, 2, 0, 0, 0, 0, time.UTC)
	tonight  = midnight.Add(2 * time.Hour)
)

func verdictOf(turn apiv1.BackupTurn) string {
	switch {
	case turn.Granted:
		return "granted"
	case turn.Skip:
		return "skip"
	}
	return "wait"
}

// newBackupWorld returns a cluster in which web1 has its replica on h3.
func newBackupWorld(t *testing.T) *world {
	w := newWorld(t, "h1", "h1", "h2", "h3")
	w.must(t, core.Command{Kind: core.Protect, Protection: &core.Protection{
		Order: core.Order{Domain: "web1", UUID: "u", Disks: true}, Owner: core.Owner{Primary: "h2", Backup: "h3"},
	}})
	return w
}

func claimOf(host string) apiv1.BackupClaimRequest {
	return apiv1.BackupClaimRequest{Node: host, Dir: "/srv", Run: tonight, Since: midnight}
}

func TestBackupClaimPassesToAnotherHost(t *testing.T) {
	w := newBackupWorld(t)
	ask := func(host, want string, end, written bool) {
		t.Helper()
		q := claimOf(host)
		q.End, q.Written = end, written
		if got, err := w.client(host).ClaimBackup(t.Context(), "web1", q); err != nil || verdictOf(got) != want {
			t.Fatalf("%s: got %+v, %v, want %s", host, got, err, want)
		}
	}
	events := len(w.nodes["h1"].State().Events)
	ask("h2", "wait", false, false)
	ask("h3", "granted", false, false)
	ask("h2", "wait", false, false)
	ask("h3", "granted", true, false) // Its backup has failed.
	ask("h2", "granted", false, false)
	ask("h1", "wait", false, false)
	ask("h2", "granted", true, true)
	ask("h1", "skip", false, false)
	if got := w.nodes["h1"].State().Events[events:]; len(got) > 0 {
		t.Errorf("got the events %+v from the claims, want none", got)
	}
}

func TestEachDirectoryGetsOneBackup(t *testing.T) {
	w := newBackupWorld(t)
	ask := func(host, dir string, end bool, want string) {
		t.Helper()
		q := claimOf(host)
		q.Dir, q.Run, q.End, q.Written = dir, q.Run.Add(time.Duration(len(dir))), end, end
		if got, err := w.client(host).ClaimBackup(t.Context(), "web1", q); err != nil || verdictOf(got) != want {
			t.Fatalf("%s in %s: got %+v, %v, want %s", host, dir, got, err, want)
		}
	}
	ask("h3", "/local", false, "granted")
	ask("h3", "/local", true, "granted")
	ask("h3", "/off-site", false, "granted")
	ask("h2", "/local", false, "skip")
	ask("h3", "/off-site", true, "granted")
	ask("h1", "/local", false, "skip")
	ask("h1", "/off-site", false, "skip")
}

func TestOnlyOneHostGetsTheBackupClaim(t *testing.T) {
	w := newBackupWorld(t)
	w.set(func() { w.live["h3"] = "dead" })
	var wg sync.WaitGroup
	var granted atomic.Int32
	for i := range 16 {
		wg.Go(func() {
			q := claimOf([]string{"h1", "h2"}[i%2])
			q.Run = q.Run.Add(time.Duration(i))
			turn, err := w.client(q.Node).ClaimBackup(t.Context(), "web1", q)
			if err != nil {
				t.Error(err)
			} else if turn.Granted {
				granted.Add(1)
			}
		})
	}
	wg.Wait()
	if granted.Load() != 1 {
		t.Errorf("got %d granted claims, want 1", granted.Load())
	}
	outdated := core.Command{Kind: core.BackupClaimed, Domain: "web1", Generation: 1, BackupClaim: &core.BackupClaim{Serial: 1}}
	if err := w.apply(outdated); !errors.Is(err, core.ErrStaleGeneration) {
		t.Errorf("got %v for a claim that was decided on an older state, want ErrStaleGeneration", err)
	}
}

func TestBackupIsReportedWithoutAClaim(t *testing.T) {
	w := newBackupWorld(t)
	c, report := w.client("h2"), apiv1.BackupReport{Node: "h2", Path: "/srv/web1-1"}
	check.Must(t, c.ReportBackup(t.Context(), "web1", report))
	check.Must(t, c.ReportBackup(t.Context(), "web1", report))
	if got := w.nodes["h1"].State().Protections["web1"].Backups.Newest; got.Node != "h2" || got.Path != report.Path {
		t.Errorf("got the newest backup %+v, want %s on h2", got, report.Path)
	}
}

func TestMismatchOfABackupOutlastsLaterBackups(t *testing.T) {
	w := newBackupWorld(t)
	c, clean := w.client("h2"), core.Verification{Time: midnight, Backup: "h3", Bytes: 1}
	guest := func() core.Protection { return w.nodes["h1"].State().Protections["web1"] }
	w.must(t, clean.Report(guest()))
	if err := c.ReportBackupMismatch(t.Context(), "web1", apiv1.BackupMismatch{}); !isCode(err, apiv1.CodeBadRequest) {
		t.Errorf("got %v without a cause, want a bad request", err)
	}
	check.Must(t, c.ReportBackupMismatch(t.Context(), "web1", apiv1.BackupMismatch{Cause: "block 7"}))
	check.Must(t, c.ReportBackup(t.Context(), "web1", apiv1.BackupReport{}))
	if p := guest(); p.Mismatch != "block 7" || !p.Verified.Time.Equal(clean.Time) {
		t.Errorf("got the mismatch %q after %+v, want it beside the last verification", p.Mismatch, p.Verified)
	}
}

func TestInvalidBackupClaims(t *testing.T) {
	w := newBackupWorld(t)
	long := claimOf("h3")
	long.Dir = strings.Repeat("x", maxPathLength+1)
	for _, q := range []apiv1.BackupClaimRequest{claimOf("h9"), {Node: "h3"}, long} {
		if turn, err := w.client("h1").ClaimBackup(t.Context(), "web1", q); err == nil {
			t.Errorf("%.80v: got %+v, want an error", q, turn)
		}
	}
}

// The clock of h2 was a month ahead when its timer fired, and has been corrected since.
func TestClaimFromTheFutureIsIgnored(t *testing.T) {
	last := core.BackupClaim{Node: "h2", Dir: "/srv", Run: tonight.AddDate(0, 1, 0), Renewed: tonight, Done: true}
	q := claimOf("h1")
	q.Run, q.Since = tonight.AddDate(0, 0, 7), midnight.AddDate(0, 0, 7)
	if turn := backupTurn(last, q, "h1", q.Run); !turn.Granted {
		t.Errorf("on %s: got %+v, want a backup", q.Run.Format("2006-01-02"), turn)
	}
}

func TestBackupsStayOnTheHostThatHasThem(t *testing.T) {
	last := core.BackupClaim{Node: "h2", Dir: "/srv", Run: tonight.AddDate(0, 0, -1), Done: true}
	q := claimOf("h1")
	for _, c := range []struct {
		lacks   bool
		waited  int64
		granted bool
	}{{false, 0, true}, {true, 3600, false}, {true, 4000, true}} {
		q.LacksNewest, q.WaitedS = c.lacks, c.waited
		if got := backupTurn(last, q, "h1", tonight); got.Granted != c.granted {
			t.Errorf("%+v: got %+v, want granted = %v", c, got, c.granted)
		}
	}
}
