package archive

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/safetext"
)

const dependentPrefix = "needed-by-"

// dependentMarker returns the file that tells a parent in another directory about b. It is empty if b needs none.
func (b Backup) dependentMarker() string {
	parent := b.path(b.Since)
	if !b.hasParent() || filepath.Dir(parent) == filepath.Dir(b.Dir) {
		return ""
	}
	return filepath.Join(parent, dependentPrefix+checksum([]byte(b.Dir))[:16])
}

// notifyParent protects a parent in another directory from being pruned there. A read-only parent needs no protection.
func (b Backup) notifyParent() error {
	marker := b.dependentMarker()
	if marker == "" {
		return nil
	}
	err := asuser.OrOwner(marker, func() error { return replaceFile(marker, []byte(b.Dir+"\n")) })
	if err != nil && !errors.Is(err, unix.EROFS) {
		return fmt.Errorf("record the new backup in its parent: %w", err)
	}
	return nil
}

// dependents returns a reason for each backup in another directory that builds on b. A dependent that cannot be
// found still counts, because its file system may not be mounted.
func (b Backup) dependents() (reasons []string, err error) {
	entries, err := readDir(b.Dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), dependentPrefix) {
			continue
		}
		path, err := readSmall(b.path(e.Name()))
		if err != nil {
			return nil, err
		}
		reasons = append(reasons, "needed by "+safetext.Line(strings.TrimSpace(string(path)), maxReason))
	}
	return reasons, nil
}
