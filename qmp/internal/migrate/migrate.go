// Package migrate wraps the QMP commands that COLO and live migration have in common.
package migrate

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/hamgr/hamgr/qmp"
)

// Capability is one of QEMU's optional migration features, and whether it is enabled.
type Capability struct {
	Name  string `json:"capability"`
	State bool   `json:"state"`
}

// Capabilities returns all capabilities that QEMU supports.
func Capabilities(ctx context.Context, c *qmp.Client) (now []Capability, err error) {
	err = c.Execute(ctx, "query-migrate-capabilities", nil, &now)
	return now, err
}

// Set enables or disables the given capabilities.
func Set(ctx context.Context, c *qmp.Client, caps []Capability) error {
	return c.Execute(ctx, "migrate-set-capabilities", map[string]any{"capabilities": caps}, nil)
}

// Into passes a file to QEMU under the given name, and starts a migration into it. If QEMU keeps the file after an
// error, it closes the file when the name is used again.
func Into(ctx context.Context, c *qmp.Client, name string, f *os.File) error {
	if err := c.PassFile(ctx, name, f); err != nil {
		return err
	}
	return c.Execute(ctx, "migrate", map[string]string{"uri": "fd:" + name}, nil)
}

// Info is the state of QEMU's migration (MigrationInfo in the QAPI schema).
type Info struct {
	Status  string   `json:"status"` // empty before the first migration
	Reason  string   `json:"error-desc"`
	Blocked []string `json:"blocked-reasons"` // since QEMU 6.0
	RAM     RAM      `json:"ram"`
	// Throttle is the share of the guest's CPU time that auto-converge withholds, in percent.
	Throttle int `json:"cpu-throttle-percentage"`
}

// RAM is the progress of a migration's memory transfer.
type RAM struct {
	// Passes counts how often QEMU has synchronised its dirty bitmap, which it does at the start of each pass. It is 0
	// if no migration is running.
	Passes    int    `json:"dirty-sync-count"`
	Remaining uint64 `json:"remaining"`   // dirty bytes as of the last synchronisation that are still unsent
	Sent      uint64 `json:"transferred"` // bytes since the start
	Total     uint64 `json:"total"`       // size of the guest's memory, in bytes
}

// Look returns the state of the current or last migration.
func Look(ctx context.Context, c *qmp.Client) (i Info, err error) {
	err = c.Execute(ctx, "query-migrate", nil, &i)
	return i, err
}

// Over reports whether no migration is running.
func (i Info) Over() bool {
	return slices.Contains([]string{"", "none", "completed", "failed", "cancelled"}, i.Status)
}

// RunState returns the guest's run state, such as "running" (RunState in the QAPI schema).
func RunState(ctx context.Context, c *qmp.Client) (string, error) {
	var run struct {
		Status string `json:"status"`
	}
	err := c.Execute(ctx, "query-status", nil, &run)
	return run.Status, err
}

// HasKVM reports whether the guest runs with KVM instead of being emulated.
func HasKVM(ctx context.Context, c *qmp.Client) (bool, error) {
	var accelerators struct {
		Enabled string `json:"enabled"`
	}
	err := c.Execute(ctx, "query-accelerators", nil, &accelerators)
	if !errors.Is(err, qmp.ErrUnknownCommand) {
		return accelerators.Enabled == "kvm", err
	}
	kvm, err := c.Typed(ctx).QueryKVM() // QEMU before 10.2 has only this command, and later versions deprecate it.
	return kvm.Enabled, err
}
