package backup

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
)

// This file implements --all and --once-per. Each guest has a goroutine, which waits until the cluster grants this host
// the backup or another host has made it. The goroutines take turns, so a command writes one backup at a time.

// day is the longest period of --once-per.
const day = 24 * time.Hour

// backupRun is one execution of hamgr backup --all or --once-per.
type backupRun struct {
	job     *backupJob
	cmd     *cobra.Command
	cluster *client.Client
	claim   apiv1.BackupClaimRequest // the fields that are the same for all guests
	status  apiv1.Status             // at the start
	slot    chan struct{}            // held while writing a backup or printing
}

// backupOutcome is the JSON output for one guest.
type backupOutcome struct {
	Domain  string        `json:"domain"`
	Backup  *backupResult `json:"backup,omitempty"`
	Skipped string        `json:"skipped,omitempty"` // the reason
	Error   string        `json:"error,omitempty"`

	err error
}

// periodStart returns the start of the period that contains now. Periods are counted from midnight in now's time zone.
func periodStart(now time.Time, period time.Duration) time.Time {
	hour, minute, second := now.Clock() // The wall clock counts, because a day can have 23 or 25 hours.
	start := time.Duration((hour*60+minute)*60+second) * time.Second
	return time.Date(now.Year(), now.Month(), now.Day(), 0, 0, int(start.Truncate(period).Seconds()), 0, now.Location())
}

func (j *backupJob) runScheduled(cmd *cobra.Command) error {
	r := &backupRun{job: j, cmd: cmd, cluster: j.Client(), slot: make(chan struct{}, 1)}
	began := time.Now()
	status, err := r.cluster.Status(cmd.Context())
	if err != nil {
		return err
	}

	dir, err := filepath.Abs(j.dir)
	if err != nil {
		return err
	}
	r.status = status
	r.claim = apiv1.BackupClaimRequest{
		Node: status.Node, Dir: dir, Run: began, Since: periodStart(began, j.oncePer), Repeat: !j.all,
	}

	if j.all {
		return r.backUpAll()
	}
	o := r.backUp(j.guest)
	if o.Backup == nil && o.err == nil {
		return j.Print(o, o.describe)
	}
	return j.printResult(o.Backup, o.err)
}

// backUpAll backs up all protected guests that have disks. A failure does not affect the other guests.
func (r *backupRun) backUpAll() error {
	status := r.status
	if status.Index == 0 || status.Stale != nil {
		return apiv1.Failure(apiv1.CodeUnreachable, "check hamgr status, and try again",
			"%s does not have the cluster's current list of guests", status.Node)
	}

	outcomes := []backupOutcome{}
	var wg sync.WaitGroup
	failed := 0
	for _, p := range status.Protections {
		if !p.Disks {
			continue
		}
		wg.Go(func() {
			o := r.backUp(p.Domain)
			r.slot <- struct{}{}
			defer func() { <-r.slot }()
			if o.err != nil {
				o.Error = o.err.Error()
				failed++
			}
			outcomes = append(outcomes, o)
			if !r.job.JSON() {
				_ = r.job.Print(o, o.describe) // The last Print reports the same error.
			}
		})
	}

	wg.Wait()
	err := r.job.Print(outcomes, func(w io.Writer) {
		if len(outcomes) == 0 {
			fmt.Fprintln(w, "No protected guest has a disk to back up.")
		}
	})

	if failed > 0 && r.cmd.Context().Err() == nil {
		return fmt.Errorf("the backup failed for %d of %s", failed, command.Plural(len(outcomes), "guest"))
	}
	return errors.Join(err, r.cmd.Context().Err())
}

func (o backupOutcome) describe(w io.Writer) {
	if o.Backup != nil {
		o.Backup.describe(w)
	}
	if o.Skipped != "" {
		fmt.Fprintf(w, "%s is skipped: %s\n", o.Domain, o.Skipped)
	}
	if o.Error != "" {
		fmt.Fprintf(w, "%s failed: %s\n", o.Domain, o.Error)
	}
}
