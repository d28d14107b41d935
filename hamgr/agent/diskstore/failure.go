package diskstore

import (
	"fmt"
	"path/filepath"

	"github.com/hamgr/hamgr/internal/durable"
)

func (s Store) failureOf(session string) durable.Record[string] {
	return durable.Record[string](filepath.Join(s.RunDir, "failed-replicas", fmt.Sprintf("%x", session)))
}

// RememberFailure makes the replica of a session count as failed until the host reboots. It is for a file system that
// has stopped accepting writes, and that may be mounted again with old metadata. After a reboot the replica is unclean.
func (s Store) RememberFailure(session string, cause error) error {
	return s.failureOf(session).Store(cause.Error())
}
