package api

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func shareOf(host string, guests int) apiv1.BackupShareRequest {
	q := apiv1.BackupShareRequest{BackupClaimRequest: claimOf(host)}
	for i := range guests {
		q.Guests = append(q.Guests, fmt.Sprint("g", i))
	}
	return q
}

// wantShare checks the number of each verdict, and of the commands that the request commits.
func (w *askedWorld) wantShare(q apiv1.BackupShareRequest, want map[string]int, commits uint64) apiv1.BackupShare {
	w.t.Helper()
	before := w.nodes["h1"].State().Index
	share, err := w.client(q.Node).ClaimBackups(w.t.Context(), q)
	check.Must(w.t, err)
	got := map[string]int{}
	for _, turn := range share.Turns {
		got[verdictOf(turn)]++
	}
	if n := w.nodes["h1"].State().Index - before; !maps.Equal(got, want) || n != commits {
		w.t.Errorf("%s: got %v with %d commands, want %v with %d", q.Node, got, n, want, commits)
	}
	return share
}

// ageClaims lets time pass for all claims.
func (w *askedWorld) ageClaims(by time.Duration) {
	w.set(func() {
		w.agreed.Protections = maps.Clone(w.agreed.Protections)
		for name, p := range w.agreed.Protections {
			p.Backups.Claim.Renewed = p.Backups.Claim.Renewed.Add(-by)
			w.agreed.Protections[name] = p
		}
	})
}

func TestSimultaneousTimersClaimEachGuestOnce(t *testing.T) {
	w := newAskedWorld(t, 45)
	before := w.agreed.Index
	var all sync.WaitGroup
	for host := range w.nodes {
		all.Go(func() {
			share, err := w.client(host).ClaimBackups(t.Context(), shareOf(host, 45))
			if err != nil || len(share.Turns) != 45 || share.AgainMS != claimPoll.Milliseconds() {
				t.Errorf("%s: got %+v and %v, want 45 turns", host, share, err)
			}
			for name, turn := range share.Turns {
				if hasReplica := w.nodes[host].State().Protections[name].Backup == host; turn.Granted != hasReplica {
					t.Errorf("%s: got %+v for %s", host, turn, name)
				}
			}
		})
	}
	all.Wait()
	if got := w.agreed.Index - before; got != 45 {
		t.Errorf("got %d commands, want 45", got)
	}
}

func TestTwoRenewalsKeepAllClaimsOfACommand(t *testing.T) {
	w := newAskedWorld(t, 18)
	owner, other := shareOf("h2", 18), shareOf("h3", 18)
	owner.WaitedS, other.WaitedS = 60, 60
	w.wantShare(owner, map[string]int{"granted": 18}, 18)
	w.wantShare(owner, map[string]int{"granted": 18}, 0)
	for range 3 {
		w.ageClaims(claimLifetime / 2)
		w.wantShare(owner, map[string]int{"granted": 18}, 2)
	}
	w.wantShare(other, map[string]int{"wait": 18}, 0)
	if turn, err := w.client("h3").ClaimBackup(t.Context(), "g0", other.BackupClaimRequest); err != nil || turn.Granted {
		t.Errorf("an older timer got %+v and %v, want to wait", turn, err)
	}

	w.ageClaims(claimLifetime) // h2 has failed.
	w.wantShare(other, map[string]int{"granted": 18}, 18)
	w.wantShare(owner, map[string]int{"wait": 18}, 0)
}

func TestLargeShareIsClaimedInParts(t *testing.T) {
	const guests = maxNewClaims + 6
	w := newAskedWorld(t, guests)
	q := shareOf("h2", guests)
	q.WaitedS = 60
	if got := w.wantShare(q, map[string]int{"granted": maxNewClaims}, maxNewClaims).AgainMS; got != 1000 {
		t.Errorf("got a pause of %d ms before the rest, want 1000", got)
	}
	w.wantShare(q, map[string]int{"granted": guests}, 6)
	q.End, q.Written = true, true
	w.wantShare(q, map[string]int{"granted": guests}, guests)

	if got := w.wantShare(shareOf("h3", 2000), map[string]int{"skip": 2000}, 0); got.AgainMS != 30_000 ||
		got.Turns["g1999"].Reason != "it is no longer protected" {
		t.Errorf("got a pause of %d ms and %+v, want 30 s and an unprotected guest", got.AgainMS, got.Turns["g1999"])
	}
	_, err := w.client("h2").ClaimBackup(t.Context(), "g1999", claimOf("h2"))
	wantError(t, err, apiv1.CodeNotFound, 3, "g1999 is not protected")
}

func TestShareFollowsTheReplicasAndTheEarlierBackups(t *testing.T) {
	w := newAskedWorld(t, 3) // The replicas are on h2, h3 and h4.
	w.set(func() { w.live["h3"] = "dead" })
	w.wantShare(shareOf("h5", 3), map[string]int{"granted": 1, "wait": 2}, 1)

	yesterday := core.BackupClaim{Serial: 1, Node: "h1", Dir: "/srv", Run: tonight.AddDate(0, 0, -1), Done: true}
	w.must(t, core.Command{Kind: core.BackupClaimed, Domain: "g0", Generation: 1, BackupClaim: &yesterday})
	q := shareOf("h2", 1)
	q.Lacking = q.Guests
	w.wantShare(q, map[string]int{"wait": 1}, 0)
}

func TestShareFailsWithItsCommand(t *testing.T) {
	w := newAskedWorld(t, 1)
	ask := func() error { _, err := w.client("h1").ClaimBackups(t.Context(), shareOf("h2", 1)); return err }
	for range 2 { // for a new claim, and for its renewal
		w.set(func() { w.quorum = core.ErrBadCommand })
		wantError(t, ask(), "bad-command", 2)
		w.set(func() { w.quorum = nil })
		check.Must(t, ask())
		w.ageClaims(claimRenewal)
	}
	_, err := w.client("h1").ClaimBackups(t.Context(), shareOf("h0", 1))
	wantError(t, err, apiv1.CodeNotFound, 3, "h0")
}

func TestEndOfAClaimIsNeverBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := (&Server{}).limitingClaims(func(*http.Request, json.RawMessage) (any, error) {
			time.Sleep(time.Minute)
			return nil, nil
		})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil)
		for range maxBulkRequests {
			go h(r, json.RawMessage(`{}`))
		}
		synctest.Wait()
		_, err := h(r, json.RawMessage(`{}`))
		wantError(t, err, apiv1.CodeUnreachable, 5, "busy")
		_, err = h(r, json.RawMessage(`{"end": true}`))
		check.Must(t, err)
	})
}

func TestLocalStatusAsksNoOtherNode(t *testing.T) {
	w := newAskedWorld(t, 1)
	w.manage("h1")
	w.nodes["h1"].agent.stats = func() map[string]apiv1.Stats { return map[string]apiv1.Stats{"g0": {}} }
	for path, asks := range map[string]bool{"/v1/status": true, "/v1/status?local": false} {
		s, err := client.Get[apiv1.Status](t.Context(), w.client("h5"), path)
		if err != nil || s.Node != "h5" || (s.Protections[0].Stats != nil) != asks {
			t.Errorf("%s: got %+v and %v, want statistics from h1: %v", path, s.Protections, err, asks)
		}
	}
}

// The owner's storage is so slow that it would need days for its share.
func TestGuestsThatStayQueuedGoToOtherHosts(t *testing.T) {
	w := newAskedWorld(t, 5)
	owner, other := shareOf("h2", 5), shareOf("h3", 5)
	owner.WaitedS, other.WaitedS = 60, 60
	w.wantShare(owner, map[string]int{"granted": 5}, 5)
	w.ageClaims(6 * time.Hour)
	_, err := w.client("h2").ClaimBackups(t.Context(), owner)
	check.Must(t, err)
	if w.wantShare(other, map[string]int{"granted": 3, "wait": 2}, 3).Turns["g0"].Granted {
		t.Error("the guest that is being backed up was claimed again")
	}
}

func TestClaimsOutliveAnUnprotectedGuest(t *testing.T) {
	w := newAskedWorld(t, 3)
	owner, other := shareOf("h2", 3), shareOf("h3", 2)
	owner.WaitedS, other.WaitedS = 60, 60
	w.wantShare(owner, map[string]int{"granted": 3}, 3)
	w.ageClaims(claimLifetime)
	_, err := w.client("h2").ClaimBackups(t.Context(), owner)
	check.Must(t, err)
	w.must(t, core.Command{Kind: core.Unprotect, Domain: "g2", Generation: 1})
	w.wantShare(other, map[string]int{"wait": 2}, 0)
}
