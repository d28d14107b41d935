package virt

import (
	"context"
	"os"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/qmp"
)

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
