package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

var (
	turnGranted = apiv1.BackupTurn{Granted: true, AgainMS: 1}
	turnWait    = apiv1.BackupTurn{Reason: "h3 is backing it up", AgainMS: 1}
	turnSkip    = apiv1.BackupTurn{Skip: true, Reason: "h3 backed it up"}
)

// scheduleHost is a backupHost that also answers claims. The handlers run under backupHost.mu.
type scheduleHost struct {
	*backupHost
	written map[string]bool // by the guests whose claims have ended
}

// newScheduleHost gives each guest its responses in order, and repeats the last one. A guest without any is in a
// cluster that does not know claims.
func newScheduleHost(t *testing.T, turns map[string][]apiv1.BackupTurn) *scheduleHost {
	h := &scheduleHost{newBackupHost(t), map[string]bool{}}
	status := apiv1.Status{Node: "h1", Index: 1, Protections: make([]apiv1.ProtectionStatus, 1)}
	status.Protections[0].Domain = "diskless"
	for guest := range turns {
		p := core.Protection{Order: core.Order{Domain: guest, Disks: true}}
		status.Protections = append(status.Protections, apiv1.ProtectionStatus{Protection: p})
	}

	h.status = status
	h.mux.HandleFunc("POST /v1/protections/{guest}/backup-claim", func(w http.ResponseWriter, r *http.Request) {
		var q apiv1.BackupClaimRequest
		json.NewDecoder(r.Body).Decode(&q)
		guest := r.PathValue("guest")
		if q.End {
			h.written[guest] = q.Written
		}
		if len(turns[guest]) == 0 {
			refuse(w, apiv1.Failure("older-host", "", "h3 runs an older hamgr"))
			return
		}
		json.NewEncoder(w).Encode(turns[guest][0])
		if len(turns[guest]) > 1 {
			turns[guest] = turns[guest][1:]
		}
	})

	h.mux.HandleFunc("POST /v1/guests/solo/snapshots", func(w http.ResponseWriter, _ *http.Request) {
		refuse(w, apiv1.Failure(apiv1.CodeConflict, "", "solo has no complete replica"))
	})
	return h
}

func refuse(w http.ResponseWriter, e *apiv1.Error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(e.Status())
	json.NewEncoder(w).Encode(map[string]any{"error": e})
}

func (h *scheduleHost) wantWritten(want map[string]bool) {
	h.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !reflect.DeepEqual(h.written, want) {
		h.Errorf("the claims have ended with %v, want %v", h.written, want)
	}
}

func TestBackupAllSharesTheWork(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{
		"mine": {turnGranted}, "theirs": {turnWait, turnSkip}, "orphan": {turnWait, turnWait, turnGranted},
		"solo": {turnGranted}, "older": nil,
	})
	h.want(1, "backup --all DIR --once-per 24h", "mine is backed up", "orphan is backed up", "older is backed up",
		"theirs is skipped: h3 backed it up", "solo failed: solo has no complete replica", "failed for 1 of 5 guests")
	h.wantWritten(map[string]bool{"mine": true, "orphan": true, "older": true, "theirs": false, "solo": false})
	if dirs, _ := filepath.Glob(h.dir + "/*"); len(dirs) != 3 {
		t.Errorf("got the backups %q, want three", dirs)
	}
	h.want(0, "backup theirs DIR --once-per 24h -o json", `"skipped": "h3 backed it up"`)
	h.want(4, "backup solo DIR --once-per 24h", "no complete replica")
	h.want(1, "backup --all DIR -o json", `"error": "solo has no complete replica"`, "/theirs-2020")
	h.want(0, "backup mine DIR --once-per 24h", "mine is backed up")
	if r := h.lastReport(); r.Node != "h1" || filepath.Dir(r.Path) != h.dir {
		t.Errorf("got the report %+v, want the place of the backup", r)
	}
}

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
		code <- run(ctx, []string{"--url", h.url, "backup", "--all", h.dir, "--once-per", "24h"}, io.Discard, io.Discard)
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

func TestBackupAllNeedsTheCurrentGuests(t *testing.T) {
	h := newBackupHost(t)
	h.status = apiv1.Status{Node: "h1"}
	h.want(5, "backup --all DIR", "current list of guests")
}

func TestScheduledBackupUsage(t *testing.T) {
	h := newBackupHost(t)
	h.want(2, "backup --all web1 DIR", "the only argument")
	h.want(2, "backup list DIR --all", "--all cannot be used")
	h.want(1, "backup --all DIR --restore", "cannot be used together")
	h.want(2, "backup --all DIR --since web1-1", `must be "last"`)
	h.want(2, "backup web1 DIR --once-per 48h", "between 1m and 24h")
}

func TestPeriodStart(t *testing.T) {
	at := func(hour, minute int) time.Time {
		return time.Date(2030, 1, 2, hour, minute, 0, 0, time.FixedZone("", 5*3600+1800))
	}
	for period, want := range map[time.Duration]time.Time{day: at(0, 0), 6 * time.Hour: at(12, 0), time.Hour: at(14, 0)} {
		if got := periodStart(at(14, 10), period); !got.Equal(want) {
			t.Errorf("%v: got %v, want %v", period, got, want)
		}
	}
}

// Summer time begins in Berlin on 28 March 2027.
func springDay(t *testing.T, hour int) time.Time {
	berlin, err := time.LoadLocation("Europe/Berlin")
	check.Must(t, err)
	return time.Date(2027, time.March, 28, hour, 0, 0, 0, berlin)
}

// systemd skips a local time that does not exist. To see that, run:
//
//	TZ=Europe/Berlin systemd-analyze calendar --base-time='2027-03-26 12:00' --iterations=3 02:00
func TestTimersFireWhenSummerTimeBegins(t *testing.T) {
	for _, name := range []string{"package/hamgr-backup.timer", "package/hamgr-backup@.timer"} {
		text, err := os.ReadFile(name)
		check.Must(t, err)
		fires := false
		for _, m := range regexp.MustCompile(`(?m)^OnCalendar=(\d\d):\d\d( UTC)?$`).FindAllStringSubmatch(string(text), -1) {
			hour, _ := strconv.Atoi(m[1])
			fires = fires || m[2] != "" || springDay(t, hour).Hour() == hour
		}
		if !fires {
			t.Errorf("%s does not fire on 28 March 2027 in Berlin", name)
		}
	}
}

func TestPeriodsFollowTheWallClock(t *testing.T) {
	midnight, noon := springDay(t, 0), springDay(t, 12)
	if got := periodStart(noon, 12*time.Hour); !got.After(midnight) {
		t.Errorf("the run at %v belongs to the period of %v, so it skips every guest", noon, got)
	}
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
