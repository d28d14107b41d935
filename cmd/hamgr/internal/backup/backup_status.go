package backup

import (
	"context"
	"errors"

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
		guest := u.Guest()
		if len(j.guests) == 1 {
			guest = j.guests[0]
		}
		all = append(all, statusOf(archive.Backup{Dir: u.Dir, Domain: guest}, u.Err))
	}
	return all, nil
}
