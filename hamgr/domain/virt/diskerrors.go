package virt

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"libvirt.org/go/libvirt"
)

// DiskError is a request of a guest that its storage has failed (QEMU's event BLOCK_IO_ERROR). libvirt's own event is
// not used, because it can fail to identify a disk that is being mirrored.
type DiskError struct {
	Alias     string `json:"qom-path"`  // libvirt's alias of the drive; empty before QEMU 9.2
	Node      string `json:"node-name"` // the top of the drive's block graph
	Operation string `json:"operation"` // "read" or "write", which includes flushes
	Reason    string `json:"reason"`    // the text of the system's error
	NoSpace   bool   `json:"nospace"`
	Action    string `json:"action"` // what the error policy has done: "report", "stop" or "ignore"
}

// OnDiskError calls report for the disk errors of a guest, until ctx is done. report must not block. QEMU may send only
// one error per second for each drive, and errors are lost while libvirtd restarts; FailedRequests has neither gap.
func (h *Host) OnDiskError(ctx context.Context, name string, report func(DiskError)) {
	h.diskWatchers.Store(&report, name)
	context.AfterFunc(ctx, func() { h.diskWatchers.Delete(&report) })
}

// diskEvents matches QEMU's events about failed requests and block jobs. libvirt's own events omit the jobs that it has
// not started. JOB_STATUS_CHANGE is left out, because each checkpoint pauses the jobs.
const diskEvents = "^BLOCK_(IO_ERROR|JOB_.*)$"

// onDiskEvent handles one of diskEvents.
func (h *Host) onDiskEvent(_ *libvirt.Connect, d *libvirt.Domain, e *libvirt.DomainQemuMonitorEvent) {
	name, err := d.GetName()
	if err != nil {
		return
	}
	if e.Event == "BLOCK_IO_ERROR" {
		h.publishDiskError(name, e.Details)
	} else {
		outdateMemos(name)
	}
}

// subscribeToDiskErrorsLocked registers the callback on the event connection.
func (h *Host) subscribeToDiskErrorsLocked() error {
	const flags = libvirt.CONNECT_DOMAIN_QEMU_MONITOR_EVENT_REGISTER_REGEX
	id, err := h.eventConn.DomainQemuMonitorEventRegister(nil, diskEvents, h.onDiskEvent, flags)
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
