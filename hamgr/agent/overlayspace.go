package agent

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/agent/pools"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
)

// An overlay on top of a guest's own image grows whenever the guest rewrites a block, even if its image would not. This
// host keeps the expected growth out of the free space that it offers for replicas, and warns if that growth does not fit.

// overlaySpace is the account of the overlays in one file system.
type overlaySpace struct {
	dir          string // the pool, or disk_dir
	guests       []string
	growth, free uint64 // in bytes
}

func (s overlaySpace) isShort() bool { return s.growth > s.free }

// overlayAccounts has the file systems with overlays that can still grow.
type overlayAccounts map[storage.FileSystem]overlaySpace

// watchOverlaySpace keeps the accounts and their report current.
func (a *Agent) watchOverlaySpace(ctx context.Context) {
	var reported string
	for wait.Sleep(ctx, mergeEvery) == nil {
		accounts, err := a.countOverlays(ctx, a.agreed())
		if err != nil { // The previous result stands.
			continue
		}
		a.overlaySpace.Store(&accounts)
		if problem := accounts.problem(a.node.Name); problem != reported && a.node.ReportProblem != nil {
			a.node.ReportProblem("space for overlays", problem)
			reported = problem
		}
	}
}

// countOverlays adds up the overlays of the guests that run on this host, or have their replica here.
func (a *Agent) countOverlays(ctx context.Context, s core.State) (overlayAccounts, error) {
	return storageid.Call(ctx, "the overlays in "+a.node.DiskDir, func() (overlayAccounts, error) {
		accounts := overlayAccounts{}
		paths, _ := filepath.Glob(filepath.Join(a.node.DiskDir, "*", "*", storage.OwnOverlayName("*"))) // The pattern is valid.
		for _, path := range paths {
			name, uuid, _ := a.node.GuestOf(filepath.Dir(filepath.Dir(path))) // Other directories have no protection.
			if p := s.Protections[name]; p.UUID != uuid || p.Primary != a.node.Name && p.Backup != a.node.Name {
				continue
			}
			growth, _ := image.ExpectedGrowth(path) // It may just have been merged, and failed storage has its own report.
			if growth == 0 {
				continue
			}
			on, dir := storage.FileSystemOf(path), a.node.DiskDir
			if data := storage.DataOf(path); data != path {
				dir = filepath.Dir(filepath.Dir(data))
			}
			space := accounts[on]
			space.dir, space.free, space.growth = dir, pools.Describe("", dir, on).Free, space.growth+growth
			space.guests = slices.Compact(append(space.guests, name))
			accounts[on] = space
		}
		return accounts, nil
	})
}

// overlayAccounts returns the latest accounts.
func (a *Agent) overlayAccounts() overlayAccounts {
	if accounts := a.overlaySpace.Load(); accounts != nil {
		return *accounts
	}
	return nil
}

// problem has no amounts, which would change the cluster's state with each write.
func (accounts overlayAccounts) problem(host string) string {
	var problems []string
	for _, on := range slices.Sorted(maps.Keys(accounts)) {
		if s := accounts[on]; s.isShort() {
			problems = append(problems, fmt.Sprintf("the overlays of %s are running out of space in %s, where guests would then pause; "+
				"add space, or run those guests on %s, where a merge frees their overlays", strings.Join(s.guests, ", "), s.dir, host))
		}
	}
	return strings.Join(problems, "; ")
}

// isShortFor reports whether one of a guest's overlays is running out of space.
func (accounts overlayAccounts) isShortFor(guest string) bool {
	for _, s := range accounts {
		if s.isShort() && slices.Contains(s.guests, guest) {
			return true
		}
	}
	return false
}

// deductFrom takes the expected growth out of the free space of each pool.
func (accounts overlayAccounts) deductFrom(list []core.Pool) {
	for i, pool := range list {
		list[i].Free -= min(pool.Free, accounts[storage.FileSystem(pool.FileSystem)].growth)
	}
}
