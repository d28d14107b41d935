package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/archive"
)

// The values of backupStatus.Status.
const (
	statusOK         = "ok"
	statusDamaged    = "damaged"
	statusUnreadable = "unreadable" // the check itself failed
)

// backupStatus is one element of the JSON output of hamgr backup list and verify.
type backupStatus struct {
	archive.Backup
	Status  string `json:"status"`
	Problem string `json:"problem,omitempty"`
}

func statusOf(b archive.Backup, problem error) backupStatus {
	switch {
	case problem == nil:
		return backupStatus{Backup: b, Status: statusOK}
	case errors.Is(problem, archive.ErrDamaged):
		return backupStatus{b, statusDamaged, problem.Error()}
	}
	return backupStatus{b, statusUnreadable, problem.Error()}
}

// checkAll applies check to every backup, and adds the directories whose manifest is unreadable.
func (j *backupJob) checkAll(check func(archive.Backup) error) ([]backupStatus, error) {
	l, err := j.backups()
	if err != nil {
		return nil, err
	}
	var all []backupStatus
	for _, b := range l.Backups {
		problem := check(b)
		if errors.Is(problem, context.Canceled) {
			return nil, problem
		}
		all = append(all, statusOf(b, problem))
	}
	for _, u := range l.Unreadable {
		all = append(all, statusOf(archive.Backup{Dir: u.Dir, Domain: j.guest}, u.Err))
	}
	return all, nil
}

func describeBackups(w io.Writer, all []backupStatus) {
	var rows [][]string
	for _, s := range all {
		row := []string{printable(s.Name()), "", "", "", "", s.Status}
		if !s.Time.IsZero() { // otherwise its manifest is unreadable
			row[1], row[2] = s.Time.Local().Format(time.DateTime+" MST"), kindOf(s.Backup)
			row[3], row[4] = fmt.Sprintf("%d MiB", s.Stored()>>20), printable(s.Consistency)
		}
		rows = append(rows, row)
	}
	command.Table(w, "BACKUP\tTIME\tTYPE\tSTORED\tCONSISTENCY\tSTATUS", rows)
	for _, s := range all {
		if s.Problem != "" {
			fmt.Fprintln(w, printable(s.Name()+": "+s.Problem))
		}
	}
}
