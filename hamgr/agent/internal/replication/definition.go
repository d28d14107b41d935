package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// definitionInterval is the interval at which the guest's live definition is checked for changes.
	definitionInterval = 5 * time.Second
	// changeTimeout limits the wait for the backup host's answer.
	changeTimeout = 20 * time.Second
)

// watchDefinition sends changes of the guest's live definition to the backup host, such as an ejected CD, another bridge or
// a new password. It polls, because libvirt has events for only some of them.
func watchDefinition(l *link, problem *cause) {
	sent := l.info.XML
	for wait.Sleep(l.ctx, definitionInterval) == nil {
		now, err := l.node.Libvirt.Inspect(l.ctx, l.info.Name)
		if err != nil || now.XML == sent || now.PID != l.info.PID {
			continue
		}
		ctx, cancel := context.WithTimeout(l.ctx, changeTimeout)
		backup := l.policy.Backup
		change := apiv1.GuestChange{Generation: l.policy.Generation, XML: now.XML}
		lacks, err := l.backupHost().Follow(ctx, l.info.Name, change)
		cancel()
		if err != nil && apiv1.AsError(err).Code == apiv1.CodeNotFound {
			lacks, err = []string{"its definition (hamgr on the backup host is too old to follow changes)"}, nil
		}
		if err != nil {
			l.log.Info("could not send the guest's changes to the backup host; retrying", "err", err)
			continue
		}
		sent = now.XML
		problem.set(outdated(l.info.Name, backup, lacks))
	}
}

// outdated describes the changes that the backup host could not apply. It returns "" if there are none.
func outdated(guest, backup string, what []string) string {
	if len(what) == 0 {
		return ""
	}
	return fmt.Sprintf("the replica on %s lacks changes to %s; "+
		"run hamgr solo %[3]s and then hamgr protect %[3]s to update it",
		backup, strings.Join(what, ", "), shell.Arg(guest))
}

var errDevices = errors.New("a device or CPU was attached or detached; restarting the sync")

// checkDevices returns errDevices if the guest's devices differ from those at the start of the session.
func checkDevices(l *link) error {
	now, err := l.node.Libvirt.Inspect(l.ctx, l.policy.Domain)
	if err != nil {
		return err
	}
	was, err := l.info.Devices()
	if err != nil {
		return err
	}
	is, err := now.Devices()
	if err == nil && !slices.Equal(was, is) {
		err = errDevices
	}
	return err
}
