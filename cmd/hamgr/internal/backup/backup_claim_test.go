package backup

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"os"
	"slices"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/check"
)

func TestUnusableDirectoryGivesUpTheClaim(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	check.Must(t, os.WriteFile(h.dir, nil, 0o600))
	h.want(1, "backup --all DIR --once-per 24h", "web1 was not backed up")
	h.wantWritten(map[string]bool{"web1": false})
}

// TestBackupRenewsItsClaim interrupts a backup that is stuck, after it has renewed its claim.
func TestBackupRenewsItsClaim(t *testing.T) {
	turns := map[string][]apiv1.BackupTurn{"stuck": {turnGranted, turnGranted, turnGranted, turnGranted}}
	h := newScheduleHost(t, turns)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	h.mux.HandleFunc("POST /v1/guests/stuck/snapshots", func(http.ResponseWriter, *http.Request) {
		h.mu.Unlock()
		defer h.mu.Lock()
		check.Receive(t, ctx.Done(), "the interruption")
	})

	code := make(chan int, 1)
	go func() {
		var out bytes.Buffer
		code <- run(ctx, []string{"--url", h.url, "backup", "--all", h.dir, "--once-per", "24h"}, &out, &out)
	}()

	check.Until(t, "the claim is renewed", func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(turns["stuck"]) == 1
	})

	interrupt()
	if check.Receive(t, code, "the exit code") == 0 {
		t.Error("the interrupted backup has succeeded")
	}
	h.wantWritten(map[string]bool{"stuck": false})
}

// TestHungHostLetsItsClaimsExpire has one backup that hangs, and one that is queued behind it.
func TestHungHostLetsItsClaimsExpire(t *testing.T) {
	defer func(was time.Duration) { maxClaimHold = was }(maxClaimHold)
	maxClaimHold = 50 * time.Millisecond
	const plenty = 100_000
	granted := slices.Repeat([]apiv1.BackupTurn{turnGranted}, plenty)
	turns := map[string][]apiv1.BackupTurn{"a": granted, "b": granted}
	h := newScheduleHost(t, turns)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	for guest := range turns {
		h.mux.HandleFunc("POST /v1/guests/"+guest+"/snapshots", func(http.ResponseWriter, *http.Request) {
			h.mu.Unlock()
			defer h.mu.Lock()
			<-ctx.Done()
		})
	}

	code := make(chan int, 1)
	go func() {
		code <- run(ctx, []string{"--url", h.url, "backup", "--all", h.dir, "--once-per", "24h"},
			io.Discard, io.Discard)
	}()
	requests := func() int {
		h.mu.Lock()
		defer h.mu.Unlock()
		return 2*plenty - len(turns["a"]) - len(turns["b"])
	}

	check.Until(t, "the renewals end", func() bool {
		before := requests()
		time.Sleep(4 * maxClaimHold)
		return before > 0 && requests() == before
	})
	interrupt()
	check.Receive(t, code, "the exit code")
}

// The cluster has no leader for a few seconds, while the guest waits for its turn.
func TestScheduledBackupSurvivesAnElection(t *testing.T) {
	h := newBackupHost(t)
	h.status.Protections[0].Disks = true
	requests := 0
	h.mux.HandleFunc("POST /v1/protections/web1/backup-claim", func(w http.ResponseWriter, _ *http.Request) {
		switch requests++; requests {
		case 1:
			_, _ = w.Write([]byte(`{"reason": "h3 is backing it up", "again_ms": 1}`))
		case 2:
			refuse(w, apiv1.Failure(apiv1.CodeUnreachable, "", "the cluster has no leader"))
		default:
			_, _ = w.Write([]byte(`{"granted": true, "again_ms": 60000}`))
		}
	})
	var out bytes.Buffer
	code := run(t.Context(), []string{"--url", h.url, "backup", "--all", h.dir, "--once-per", "24h"}, &out, &out)
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.reports) == 0 {
		t.Errorf("got exit code %d without a backup, and no report that raises the alarm:\n%s", code, &out)
	}
}
