package diskhealth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// errorHold is the least time for which a reported error counts. Reading cannot reproduce the failure of a write,
	// and the guest needs this time to leave.
	errorHold = 30 * time.Second
	// rereadTime is the time that each probe may spend on reading suspect files.
	rereadTime = 500 * time.Millisecond
	// maxSuspects bounds the suspect files of one part.
	maxSuspects = 256
)

// A suspect is a file on which somebody has met an I/O error. The disk may have a few bad sectors that no probe hits,
// so the part stays failed until all of the file has been read, or until the file is gone.
type suspect struct {
	path   string
	cause  string // see suspectCause
	noted  time.Time
	offset int64 // everything before it has been read since; only the probe's goroutine uses it
}

// suspectFormat is the start of the cause of a part with a suspect. The cluster stores the cause, so the next process
// learns from it which file to read, even if this host has no working disk left.
const suspectFormat = "I/O error on %q"

func suspectCause(path, cause string) string { return fmt.Sprintf(suspectFormat+": %s", path, cause) }

// suspectIn is the inverse of suspectCause.
func suspectIn(cause string) (path string, ok bool) {
	_, err := fmt.Sscanf(cause, suspectFormat, &path)
	return path, err == nil
}

// withSuspect replaces the suspect in a cause, if it has one. A volume is known by its name in the guest's definition,
// and is its own only suspect. The device file in a stored cause may belong to another volume by now.
func withSuspect(cause, path string) string {
	old, _ := suspectIn(cause)
	if rest, found := strings.CutPrefix(cause, suspectCause(old, "")); found {
		return suspectCause(path, rest)
	}
	return cause
}

// reread continues to read the file until ctx ends, and reports whether it is no longer suspect.
func (s *suspect) reread(ctx context.Context, d device) (cleared bool) {
	for time.Since(s.noted) >= errorHold && ctx.Err() == nil {
		next, err := d.read(s.path, s.offset)
		if err != nil { // For a directory, and under root_squash, the probe is all that can be known.
			return errors.Is(err, io.EOF) || isAny(err, unix.ENOENT, unix.ENOTDIR, unix.EISDIR, unix.EACCES)
		}
		s.offset = next
	}
	return false
}
