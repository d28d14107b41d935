package virt

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/qmp"
)

// DiskError is a request of a guest that its storage has failed (QEMU's event BLOCK_IO_ERROR). libvirt's own event is
// not used, because it can fail to identify a disk that is being mirrored.
type DiskError struct {
	Alias     string `json:"qom-path"`  // libvirt's alias of the drive; empty before QEMU 9.2
	Node      string `json:"node-name"` // the top of the drive's block graph
	Operation string `json:"operation"` // "read" or "write", which includes flushes
	Reason    string `json:"reason"`    // the text of the system's error
	NoSpace   bool   `json:"nospace"`
}

// OnDiskError calls report for the disk errors of a guest, until ctx is done. report must not block. QEMU may send only
// one error per second for each drive, and errors are lost while libvirtd restarts; FailedRequests has neither gap.
func (h *Host) OnDiskError(ctx context.Context, name string, report func(DiskError)) {
	h.diskWatchers.Store(&report, name)
	context.AfterFunc(ctx, func() { h.diskWatchers.Delete(&report) })
}

// subscribeToDiskErrorsLocked registers the callback on the event connection.
func (h *Host) subscribeToDiskErrorsLocked() error {
	callback := func(_ *libvirt.Connect, d *libvirt.Domain, e *libvirt.DomainQemuMonitorEvent) {
		if name, err := d.GetName(); err == nil {
			h.publishDiskError(name, e.Details)
		}
	}
	id, err := h.eventConn.DomainQemuMonitorEventRegister(nil, "BLOCK_IO_ERROR", callback, 0)
	if HasCode(err, libvirt.ERR_NO_SUPPORT) { // The driver does not run QEMU.
		return nil
	}
	if err != nil {
		return fmt.Errorf("subscribe to disk errors: %w", err)
	}
	h.diskCallbackID = &id
	return nil
}

func (h *Host) publishDiskError(name, details string) {
	var e DiskError
	if err := json.Unmarshal([]byte(details), &e); err != nil {
		h.Log.Warn("QEMU reported a disk error in an unknown format", "domain", name, "err", err)
		return
	}
	e.Alias = driveAlias(e.Alias)

	for report, guest := range h.diskWatchers.Range {
		if guest == name {
			(*report.(*func(DiskError)))(e)
		}
	}
}

// driveAlias extracts libvirt's alias from QEMU's ID or path of a device.
func driveAlias(device string) string {
	alias, _, _ := strings.Cut(strings.TrimPrefix(device, "/machine/peripheral/"), "/")
	return cmp.Or(alias, device)
}

// FailedRequests returns how many requests the storage of each drive has failed since QEMU started, by alias. QEMU
// counts neither invalid requests nor the queued commands (NCQ) of a SATA disk.
//
// The call does not touch the storage, and does not queue behind this process's other calls to the guest, such as those
// to its agent. A caller must therefore make only one at a time.
func (h *Host) FailedRequests(ctx context.Context, name string) (map[string]uint64, error) {
	return failedRequests(ctx, qmp.New(qmp.NewPassthrough(func(command string, _ []*os.File) (string, error) {
		return runOnDomain(h, name, "monitor of "+name, alwaysRetry, func(d *libvirt.Domain) (string, error) {
			return d.QemuMonitorCommand(command, libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT)
		})
	})))
}

func failedRequests(ctx context.Context, monitor *qmp.Client) (map[string]uint64, error) {
	var drives []struct {
		Device string `json:"qdev"`
		Stats  struct {
			Reads   uint64 `json:"failed_rd_operations"`
			Writes  uint64 `json:"failed_wr_operations"`
			Flushes uint64 `json:"failed_flush_operations"`
		}
	}
	if err := monitor.Execute(ctx, "query-blockstats", nil, &drives); err != nil {
		return nil, err
	}

	failed := map[string]uint64{}
	for _, d := range drives {
		failed[driveAlias(d.Device)] = d.Stats.Reads + d.Stats.Writes + d.Stats.Flushes
	}
	return failed, nil
}
