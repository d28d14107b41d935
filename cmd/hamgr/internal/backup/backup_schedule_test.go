package backup

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata"

	"github.com/spf13/cobra"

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
	written map[string]bool  // by the guests whose claims have ended
	asked   map[string]int   // the number of requests for each guest alone
	share   http.HandlerFunc // answers the requests for several guests
}

// newScheduleHost gives each guest its responses in order, and repeats the last one.
func newScheduleHost(t *testing.T, turns map[string][]apiv1.BackupTurn) *scheduleHost {
	h := &scheduleHost{backupHost: newBackupHost(t), written: map[string]bool{}, asked: map[string]int{}}
	status := apiv1.Status{Node: "h1", Index: 1, Protections: make([]apiv1.ProtectionStatus, 1)}
	status.Protections[0].Domain = "diskless"
	for guest := range turns {
		p := core.Protection{Order: core.Order{Domain: guest, Disks: true}}
		status.Protections = append(status.Protections, apiv1.ProtectionStatus{Protection: p})
	}

	h.status = status
	claim := func(guest string, q apiv1.BackupClaimRequest) apiv1.BackupTurn {
		turn := turnGranted
		if q.End {
			h.written[guest] = q.Written
		}
		if len(turns[guest]) > 0 {
			turn = turns[guest][0]
		}
		if len(turns[guest]) > 1 {
			turns[guest] = turns[guest][1:]
		}
		return turn
	}
	h.mux.HandleFunc("POST /v1/protections/{guest}/backup-claim", func(w http.ResponseWriter, r *http.Request) {
		var q apiv1.BackupClaimRequest
		json.NewDecoder(r.Body).Decode(&q)
		h.asked[r.PathValue("guest")]++
		json.NewEncoder(w).Encode(claim(r.PathValue("guest"), q))
	})
	h.share = func(w http.ResponseWriter, r *http.Request) {
		var q apiv1.BackupShareRequest
		json.NewDecoder(r.Body).Decode(&q)
		share := apiv1.BackupShare{Turns: map[string]apiv1.BackupTurn{}, AgainMS: 1}
		for _, guest := range q.Guests {
			share.Turns[guest] = claim(guest, q.BackupClaimRequest)
		}
		json.NewEncoder(w).Encode(share)
	}
	h.mux.HandleFunc("POST /v1/backup-claims", func(w http.ResponseWriter, r *http.Request) { h.share(w, r) })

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
		"solo": {turnGranted},
	})
	h.want(1, "backup --all DIR --once-per 24h", "mine is backed up", "orphan is backed up",
		"theirs is skipped: h3 backed it up", "solo failed: solo has no complete replica", "failed for 1 of 4 guests")
	h.wantWritten(map[string]bool{"mine": true, "orphan": true, "solo": false})
	if dirs, _ := filepath.Glob(h.dir + "/*"); len(dirs) != 2 {
		t.Errorf("got the backups %q, want two", dirs)
	}
	h.want(0, "backup theirs DIR --once-per 24h -o json", `"skipped": "h3 backed it up"`)
	h.want(4, "backup solo DIR --once-per 24h", "no complete replica")
	h.want(1, "backup --all DIR -o json", `"error": "solo has no complete replica"`, "/theirs-2020")
	h.want(0, "backup mine DIR --once-per 24h", "mine is backed up")
	if r := h.lastReport(); r.Node != "h1" || filepath.Dir(r.Path) != h.dir {
		t.Errorf("got the report %+v, want the place of the backup", r)
	}
}

func TestTimerWithoutADirectoryRaisesTheAlarm(t *testing.T) {
	for _, what := range []string{"--all", "web1"} {
		h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
		var out strings.Builder
		code := run(t.Context(), []string{"--url", h.url, "backup", what, "", "--once-per", "24h"}, &out, &out)
		if r := h.lastReport(); code != 1 || !strings.Contains(r.Error, "set DIRECTORY") {
			t.Errorf("%s: got exit code %d and the report %+v, want a failure that names the setting:\n%s", what, code, r, &out)
		}
	}
}

func TestTimerWithoutADirectoryFailsOnlyItsOwnGuests(t *testing.T) {
	for what, c := range map[string]struct {
		service string
		reports int
	}{"--all": {"edit hamgr-backup.service", 2}, "web1": {"edit hamgr-backup@.service", 1}} {
		h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}, "db1": {turnGranted}})
		var out strings.Builder
		if code := run(t.Context(), []string{"--url", h.url, "backup", what, ""}, &out, &out); code != 2 {
			t.Errorf("%s: got exit code %d without --once-per, want 2", what, code)
		}
		run(t.Context(), []string{"--url", h.url, "backup", what, "", "--once-per", "24h"}, &out, &out)
		if r := h.lastReport(); len(h.reports) != c.reports || !strings.HasSuffix(r.Error, c.service) {
			t.Errorf("%s: got the reports %+v, want %+v", what, h.reports, c)
		}
		if code := run(t.Context(), []string{"--url", h.url, "backup", "--once-per", "24h"}, &out, &out); code != 2 {
			t.Errorf("got exit code %d without arguments, want 2", code)
		}
	}
}

func TestBackupAllNeedsTheCurrentGuests(t *testing.T) {
	h := newBackupHost(t)
	h.status = apiv1.Status{Node: "h1"}
	h.want(5, "backup --all DIR", "current list of guests")
}

func TestScheduledBackupUsage(t *testing.T) {
	h := newBackupHost(t)
	h.want(2, "backup --all web1 DIR", "the only argument")
	h.want(2, "backup prune DIR --all", "--all cannot be used")
	h.want(2, "backup --all DIR --since web1-1", `must be "last"`)
	h.want(2, "backup web1 DIR --once-per 48h", "between 1m and 24h")
}

func TestPeriodStart(t *testing.T) {
	at := func(hour, minute int) time.Time {
		return time.Date(2030, 1, 2, hour, minute, 0, 0, time.FixedZone("", 5*3600+1800))
	}
	for period, want := range map[time.Duration]time.Time{
		day: at(0, 0), 6 * time.Hour: at(12, 0), time.Hour: at(14, 0),
	} {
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
	for _, name := range []string{"../../package/hamgr-backup.timer", "../../package/hamgr-backup@.timer"} {
		text, err := os.ReadFile(name)
		check.Must(t, err)
		fires := false
		for _, m := range regexp.MustCompile(`(?m)^OnCalendar=(\d\d):\d\d( UTC)?$`).FindAllStringSubmatch(string(text),
			-1) {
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

func TestWaitingForATurnDoesNotSpin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd, began := &cobra.Command{}, time.Now()
		cmd.SetContext(ctx)
		r := &backupRun{job: &backupJob{}, cmd: cmd, queue: []*queuedGuest{{name: "web1"}}, due: began.Add(time.Hour)}
		var got error
		r.work(func(o backupOutcome) { got = o.err }) // Simulated time passes only while this sleeps.
		if !errors.Is(got, context.DeadlineExceeded) || time.Since(began) != time.Minute {
			t.Errorf("got %v after %v, want the interruption after a minute", got, time.Since(began))
		}
	})
}
