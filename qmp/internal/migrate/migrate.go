// Package migrate has QEMU migrate its guest into a file, and asks how far it is: what COLO has in common with an ordinary migration.
package migrate

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/hamgr/hamgr/qmp"
)

// Capability is a way in which QEMU can migrate.
type Capability struct {
	Name  string `json:"capability"`
	State bool   `json:"state"`
}

// Capabilities are all that QEMU knows.
func Capabilities(ctx context.Context, c *qmp.Client) (now []Capability, err error) {
	err = c.Execute(ctx, "query-migrate-capabilities", nil, &now)
	return now, err
}

// Set switches capabilities.
func Set(ctx context.Context, c *qmp.Client, caps []Capability) error {
	return c.Execute(ctx, "migrate-set-capabilities", map[string]any{"capabilities": caps}, nil)
}

// Into begins a migration. Should QEMU have kept the file after an error, the next one of this name closes it.
func Into(ctx context.Context, c *qmp.Client, name string, f *os.File) error {
	if err := c.PassFile(ctx, name, f); err != nil {
		return err
	}
	return c.Execute(ctx, "migrate", map[string]string{"uri": "fd:" + name}, nil)
}

// Info is QEMU's account of its migration (qapi MigrationInfo).
type Info struct {
	Status  string   `json:"status"` // "" before any
	Reason  string   `json:"error-desc"`
	Blocked []string `json:"blocked-reasons"` // since QEMU 6.0
	RAM     RAM      `json:"ram"`
	// Throttle is the share of the guest's CPU time that auto-converge withholds, in percent.
	Throttle int `json:"cpu-throttle-percentage"`
}

// RAM is how far the guest's memory is.
type RAM struct {
	Passes    int    `json:"dirty-sync-count"` // how often QEMU has taken stock of what its guest wrote: at the beginning of every pass; 0: no copy is under way
	Remaining uint64 `json:"remaining"`        // of what it knew then, bytes that are to be sent
	Sent      uint64 `json:"transferred"`      // bytes since the beginning
	Total     uint64 `json:"total"`            // size of the guest's memory, in bytes
}

// Look asks for it.
func Look(ctx context.Context, c *qmp.Client) (i Info, err error) {
	err = c.Execute(ctx, "query-migrate", nil, &i)
	return i, err
}

// Over says that no migration is under way.
func (i Info) Over() bool {
	return slices.Contains([]string{"", "none", "completed", "failed", "cancelled"}, i.Status)
}

// RunState is what the guest does (qapi RunState).
func RunState(ctx context.Context, c *qmp.Client) (string, error) {
	var run struct {
		Status string `json:"status"`
	}
	err := c.Execute(ctx, "query-status", nil, &run)
	return run.Status, err
}

// HasKVM says that the guest's processors are the host's, and not emulated.
func HasKVM(ctx context.Context, c *qmp.Client) (bool, error) {
	var accelerators struct {
		Enabled string `json:"enabled"`
	}
	err := c.Execute(ctx, "query-accelerators", nil, &accelerators)
	var refused *qmp.CommandError
	if !errors.As(err, &refused) {
		return accelerators.Enabled == "kvm", err
	}
	kvm, err := c.Typed(ctx).QueryKVM() // QEMU before 10.2 has only this command, and later versions deprecate it.
	return kvm.Enabled, err
}
