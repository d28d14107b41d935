package virt

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/qmp"
)

// libvirt applies the overrides of hamgr tune only when it starts QEMU. A device that is detached, and attached again
// with the same alias, runs with virtio 1.0 although the XML says otherwise. A standby that was started from that XML
// could not load the guest's state. Lookup therefore asks QEMU, and Info.XML omits such overrides from then on.

// lapsedOverrides maps a domain's name to its lapsed overrides, so that Inspect returns the same XML as Lookup.
var lapsedOverrides sync.Map

// lapsed lists the aliases whose overrides do not apply in one run of a domain.
type lapsed struct {
	pid     int
	aliases []string
}

// executeFunc runs a command of QEMU's monitor.
type executeFunc func(ctx context.Context, command string, arguments, result any) error

// findLapsedOverrides asks a running guest's QEMU which overrides no longer apply, and removes them from i.XML.
func (i *Info) findLapsedOverrides(ctx context.Context, execute executeFunc) error {
	found := lapsed{pid: i.PID}
	for _, alias := range guestxml.LegacyAliases(i.Domain) {
		legacy, err := isLegacyDevice(ctx, execute, alias)
		if err != nil {
			return fmt.Errorf("query the virtio version of the device %s: %w", alias, err)
		}
		if !legacy {
			found.aliases = append(found.aliases, alias)
		}
	}
	if len(found.aliases) > 0 {
		lapsedOverrides.Store(i.Name, found)
		outdateMemos(i.Name)
	}
	return i.omitLapsedOverrides()
}

func isLegacyDevice(ctx context.Context, execute executeFunc, alias string) (legacy bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel()
	arguments := map[string]string{"path": "/machine/peripheral/" + alias, "property": "disable-modern"}
	err = execute(ctx, "qom-get", arguments, &legacy)
	if _, refused := errors.AsType[*qmp.CommandError](err); refused { // The device is gone, or has another model.
		return false, nil
	}
	return legacy, err
}

// omitLapsedOverrides removes the overrides from i.XML that are known not to apply in this run of the guest.
func (i *Info) omitLapsedOverrides() error {
	entry, _ := lapsedOverrides.Load(i.Name)
	known, ok := entry.(lapsed)
	if !ok || known.pid != i.PID {
		return nil
	}
	t, err := guestxml.ReadTree(i.XML)
	if err != nil {
		return err
	}
	for _, alias := range known.aliases {
		t.RemoveOverride(alias)
	}
	i.XML = t.String()
	return nil
}

// Replugged reports whether a legacy device has been detached since Lookup returned i, even if it is attached again.
// execute runs a command of the guest's QEMU.
func (i Info) Replugged(ctx context.Context, execute func(context.Context, string, any, any) error) (bool, error) {
	now := i
	err := now.findLapsedOverrides(ctx, execute)
	return now.XML != i.XML, err
}
