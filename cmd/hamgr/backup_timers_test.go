package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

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

func TestNewerBackupElsewhereIsNamed(t *testing.T) {
	h := newBackupHost(t)
	h.want(0, "backup web1 DIR")
	h.status.Protections[0].Backups.Newest = core.BackupPlace{Node: "h3", Path: h.dir + "/web1-20990101T000000Z"}
	const warning = "web1-20990101T000000Z on h3"
	h.want(0, "backup list web1 DIR", warning)
	h.want(0, "backup prune web1 DIR --keep-last 1", warning)
	h.want(4, "rollback web1 DIR --yes --disks DIR", warning)
}

func TestBackupBesideAnUnmountedShareIsReported(t *testing.T) {
	h := newScheduleHost(t, map[string][]apiv1.BackupTurn{"web1": {turnGranted}})
	newest := &h.status.Protections[1].Backups.Newest
	*newest = core.BackupPlace{Node: "h1", Path: h.dir + "/web1-20200101T000000Z"}
	h.want(1, "backup --all DIR --once-per 24h", "web1 is backed up in", "no longer finds the previous backup")
	if h.wantWritten(map[string]bool{"web1": false}); h.lastReport().Error == "" {
		t.Error("got a report of success, want one that raises the alarm")
	}
	newest.Node = "h2" // That host has a directory of its own.
	h.want(0, "backup --all DIR --once-per 24h")
	h.wantWritten(map[string]bool{"web1": true})
}

func TestRollbackStopsIfTheGuestHasMovedMeanwhile(t *testing.T) {
	h := newBackupHost(t)
	h.mux.HandleFunc("POST /v1/protections/web1/stop", func(w http.ResponseWriter, _ *http.Request) {
		p := &h.status.Protections[0]
		p.Primary, p.Phase = "h2", core.Off
		_ = json.NewEncoder(w).Encode(p)
	})
	t.Setenv("HAMGR_URL", h.url)
	a := &app{App: &command.App{Out: io.Discard, ErrOut: io.Discard}}
	a.Root()
	r := rollback{backupJob: &backupJob{app: a, guest: "web1"}, timeout: time.Minute}
	if err := r.stop(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "web1 has moved to h2") {
		t.Errorf("got %v, want a refusal to install the backup on h1", err)
	}
}
