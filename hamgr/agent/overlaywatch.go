package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/wait"
)

// overlayWatchInterval is the time between two checks of the images below this host's overlays.
const overlayWatchInterval = 10 * time.Second

// watchOverlays reports the overlays of this host's guests whose base has changed, and those that wait for a merge.
func (a *Agent) watchOverlays(ctx context.Context) {
	if a.node.ReportProblem == nil {
		return
	}
	w := overlayWatch{report: a.node.ReportProblem, reported: map[string]bool{}}
	var before, s core.State
	for wait.Sleep(ctx, overlayWatchInterval) == nil {
		before, s = s, a.agreed()
		released := func(name, uuid string) bool { return protocol.Released(a.node.Name, name, uuid, s) }
		guests := a.withOverlays(func(name, uuid string) bool {
			p := s.Protections[name]
			return p.Primary == a.node.Name && p.UUID == uuid || released(name, uuid)
		})
		w.round(guests, func(name, uuid string) (string, error) {
			i, err := a.node.Libvirt.Inspect(ctx, name)
			if errors.Is(err, virt.ErrNoDomain) {
				return "", nil
			}
			if err != nil || i.UUID != uuid {
				return "", err
			}
			found := image.CheckOverlays(ctx, a.node.Libvirt, i)
			if a.isMoving(name) || !staysOnOverlays(before.Protections[name], s.Protections[name]) {
				found.Own = nil
			}
			return overlayProblem(name, found, i.IsOff() && released(name, uuid))
		})
	}
}

// staysOnOverlays reports whether no automatic merge is due for a guest, given its protection in two rounds. Such a merge
// precedes a session, so it needs a backup host. Each guest lacks one for a moment after a move.
func staysOnOverlays(before, now core.Protection) bool {
	alone := now.Phase == core.Solo && before.Phase == core.Solo && before.Generation == now.Generation
	return alone || now.Phase == core.Protected
}

// overlayProblem describes what is wrong with a guest's overlays, or returns "". After an error the answer is unknown.
// stranded means that the guest is neither protected nor running.
func overlayProblem(name string, found image.Overlays, stranded bool) (string, error) {
	switch {
	case len(found.Changed) > 0:
		return found.Changed[0].Error(), nil
	case stranded && len(found.Bases) > 0:
		return fmt.Sprintf("%s is off, and its newest writes are only in overlays on this host, not in %s; "+
			"run virsh start %s here to merge them, and do not start it on another host before that",
			name, strings.Join(found.Bases, ", "), shell.Arg(name)), nil
	case len(found.Own) > 0:
		return fmt.Sprintf("%s runs from an overlay instead of its own image, %s; "+
			"to return to that image, run hamgr disks %s --merge, during which it has no replica",
			name, strings.Join(found.Own, ", "), shell.Arg(name)), nil
	}
	return "", found.Unknown
}

// overlayWatch keeps the reports about overlays current.
type overlayWatch struct {
	report   func(subject, problem string)
	reported map[string]bool // by name
}

// round checks the guests, which are UUIDs by name, and withdraws the reports about all others. If a check fails, the
// previous result stands.
func (w overlayWatch) round(guests map[string]string, check func(name, uuid string) (problem string, err error)) {
	for name := range w.reported {
		if _, watched := guests[name]; !watched {
			w.set(name, "")
		}
	}
	for name, uuid := range guests {
		if problem, err := check(name, uuid); err == nil {
			w.set(name, problem)
		}
	}
}

func (w overlayWatch) set(name, problem string) {
	if problem == "" && !w.reported[name] {
		return
	}
	w.report("overlays of "+name, problem)
	w.reported[name] = true
	if problem == "" {
		delete(w.reported, name)
	}
}
