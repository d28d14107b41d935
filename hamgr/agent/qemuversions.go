package agent

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/internal/qemuversion"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// versionWait is how long a status request waits for libvirt or QEMU. A slower answer serves the next request.
	versionWait = 100 * time.Millisecond
	// versionTimeout bounds the query itself. After an update, libvirt first probes the new QEMU.
	versionTimeout = 30 * time.Second
)

// qemuVersions caches the versions of QEMU for hamgr status, which must respond even if libvirt or a guest hangs.
type qemuVersions struct {
	queries singleflight.Group // by guest; the key of the installed version is empty

	mu        sync.Mutex // guards the fields below
	installed string
	guests    map[string]qemuProcess // by name
}

// qemuProcess is the QEMU of one guest. Its version is valid for as long as the process exists.
type qemuProcess struct {
	pid     int
	version string
}

// refreshVersion runs query in the background unless it is already running, and waits for it until the deadline.
func (a *Agent) refreshVersion(key string, deadline time.Time, query func(context.Context)) {
	if !wait.IsClosed(a.ready) {
		return // there is no connection to libvirt yet
	}
	done := a.qemu.queries.DoChan(key, func() (any, error) {
		ctx, cancel := context.WithTimeout(a.ctx, versionTimeout)
		defer cancel()
		query(ctx)
		return nil, nil
	})
	select {
	case <-done:
	case <-time.After(time.Until(deadline)):
	}
}

// installedQEMU returns the version of the QEMU that a new guest would get here, or "" if it is not known yet.
func (a *Agent) installedQEMU() string {
	a.refreshVersion("", time.Now().Add(versionWait), func(ctx context.Context) {
		if version, err := preflight.InstalledQEMU(ctx, a.node.Libvirt); err == nil {
			a.qemu.mu.Lock()
			defer a.qemu.mu.Unlock()
			a.qemu.installed = version
		}
	})

	a.qemu.mu.Lock()
	defer a.qemu.mu.Unlock()
	return a.qemu.installed
}

// addQEMUVersions adds the QEMU version to the statistics of each guest that is running here.
func (a *Agent) addQEMUVersions(all map[string]apiv1.Stats) {
	deadline := time.Now().Add(versionWait)
	protections := a.node.Cluster.State().Protections
	runsHere := func(name string) bool {
		p := protections[name]
		running := p.Phase == core.Solo || p.Phase == core.Syncing || p.Phase == core.Protected
		return running && p.Primary == a.node.Name
	}
	for name, stats := range all {
		if runsHere(name) && !a.qemu.describe(name, &stats) {
			a.refreshVersion(name, deadline, func(ctx context.Context) { a.lookUpQEMU(ctx, name) })
			a.qemu.describe(name, &stats)
		}
		all[name] = stats
	}

	a.qemu.mu.Lock()
	defer a.qemu.mu.Unlock()
	maps.DeleteFunc(a.qemu.guests, func(name string, _ qemuProcess) bool { return !runsHere(name) })
}

func (a *Agent) lookUpQEMU(ctx context.Context, name string) {
	info, err := a.node.Libvirt.Lookup(ctx, name)
	if err != nil {
		return // The next status request asks again.
	}

	a.qemu.mu.Lock()
	defer a.qemu.mu.Unlock()
	if a.qemu.guests == nil {
		a.qemu.guests = map[string]qemuProcess{}
	}
	a.qemu.guests[name] = qemuProcess{info.PID, info.QEMUVersion}
}

// describe fills in the guest's QEMU. It returns false if the cache has no process of the guest that still exists.
func (v *qemuVersions) describe(name string, stats *apiv1.Stats) bool {
	v.mu.Lock()
	process := v.guests[name]
	v.mu.Unlock()

	replaced, err := qemuversion.Replaced(process.pid)
	if err != nil || process.version == "" {
		return false
	}
	stats.QEMUVersion, stats.QEMUReplaced = process.version, replaced
	return true
}
