package primary

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// changesEvery is the interval at which the guest's live definition is checked for changes.
	changesEvery = 5 * time.Second
	// changeTimeout limits the wait for the backup host's answer.
	changeTimeout = 20 * time.Second
)

// tellChanges sends changes of the guest's live definition to the backup host, such as an ejected CD, another bridge or
// a new password. It polls, because libvirt has events for only some of them.
func (s *stream) tellChanges() {
	defer s.degraded.outdated.set("")
	sent := s.info.XML
	for wait.Sleep(s.ctx, changesEvery) == nil {
		now, err := s.node.Libvirt.Inspect(s.ctx, s.info.Name)
		if err != nil || now.XML == sent || now.PID != s.info.PID {
			continue
		}
		ctx, cancel := context.WithTimeout(s.ctx, changeTimeout)
		backup := s.initial.Backup
		change := apiv1.GuestChange{Generation: s.initial.Generation, XML: now.XML}
		lacks, err := s.node.Host(s.node.Cluster.State().Nodes[backup]).Follow(ctx, s.info.Name, change)
		cancel()
		if err != nil && apiv1.AsError(err).Code == apiv1.CodeNotFound {
			lacks, err = []string{"its definition (hamgr on the backup host is too old to follow changes)"}, nil
		}
		if err != nil {
			s.log.Info("could not send the guest's changes to the backup host; retrying", "err", err)
			continue
		}
		sent = now.XML
		s.degraded.outdated.set(outdated(s.domain, backup, lacks))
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
