package wire

import (
	"fmt"
	"strings"
)

const handoverSuffix = ".end"

// HandoverOf returns the moment that stands for a session's last commit, from which its backup host took the guest
// over. The name is known in advance, so the backup host can start a dirty bitmap for it before the guest runs.
func HandoverOf(session string) Moment { return Moment{Session: session + handoverSuffix, Epoch: 1} }

// IsHandover reports whether m is a result of HandoverOf.
func (m Moment) IsHandover() bool { return strings.HasSuffix(m.Session, handoverSuffix) }

// Bitmap returns the name of the dirty bitmap that tracks the writes since m.
func (m Moment) Bitmap() string { return fmt.Sprintf("%s-%d", m.Session, m.Epoch) }

// Unchanged replaces the checksum of a block that has not been written since Accepted.Unchanged. The backup host takes
// such a block from its older disks without comparing it, so the primary does not have to read it.
var Unchanged = Sum{15: 1}
