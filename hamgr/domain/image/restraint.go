package image

import (
	"cmp"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
)

// To end a block job, hamgr may restrain a guest: it limits its writes, and pauses it and its jobs. Each restraint is
// first noted in the metadata of the running domain, so that the next daemon can undo it if this one dies. libvirt drops
// that note together with the restraints when the guest stops.

const (
	restraintsURI = "urn:hamgr:restraints:1"
	restraintsKey = "hamgr-restraints"

	// releaseRetry is the pause between two attempts to release a guest, and releaseLimit is the time for all of them.
	releaseRetry, releaseLimit = 500 * time.Millisecond, 10 * time.Minute
	// releaseOnExit is how long a daemon that is stopping waits for a release.
	releaseOnExit = 3 * time.Second
)

// restrainable is the part of libvirt.Domain that restrains a guest.
type restrainable interface {
	GetXMLDesc(libvirt.DomainXMLFlags) (string, error)
	GetState() (libvirt.DomainState, int, error)
	Suspend() error
	Resume() error
	QemuMonitorCommand(string, libvirt.DomainQemuMonitorCommandFlags) (string, error)
	SetBlockIoTune(string, *libvirt.DomainBlockIoTuneParameters, libvirt.DomainModificationImpact) error
	GetMetadata(libvirt.DomainMetadataType, string, libvirt.DomainModificationImpact) (string, error)
	SetMetadata(kind libvirt.DomainMetadataType, text, key, uri string, _ libvirt.DomainModificationImpact) error
}

// restraints is the note. It is read and written only within one call of WithDomain.
type restraints struct {
	XMLName xml.Name      `xml:"restraints"`
	Paused  bool          `xml:"paused,attr,omitempty"`
	Jobs    []string      `xml:"job"` // the IDs of the block jobs that are paused while that pause begins
	Limited []limitedDisk `xml:"disk"`
}

// limitedDisk has the limits that the owner had set for a disk.
type limitedDisk struct {
	Target string                      `xml:"target,attr"`
	Own    libvirtxml.DomainDiskIOTune `xml:"own"`
}

func readRestraints(d restrainable) (r restraints, err error) {
	text, err := d.GetMetadata(libvirt.DOMAIN_METADATA_ELEMENT, restraintsURI, libvirt.DOMAIN_AFFECT_LIVE)
	if virt.HasCode(err, libvirt.ERR_NO_DOMAIN_METADATA) {
		return r, nil
	}
	if err == nil {
		err = xml.Unmarshal([]byte(text), &r)
	}
	return r, err
}

func (r restraints) write(d restrainable) error {
	var text []byte // An empty text removes the note.
	if r.Paused || len(r.Limited) > 0 {
		text, _ = xml.Marshal(r) // It has only strings and numbers.
	}
	return d.SetMetadata(libvirt.DOMAIN_METADATA_ELEMENT, string(text), restraintsKey, restraintsURI,
		libvirt.DOMAIN_AFFECT_LIVE)
}

func (r restraints) indexOf(target string) int {
	return slices.IndexFunc(r.Limited, func(l limitedDisk) bool { return l.Target == target })
}

func liveDomain(d restrainable) (*libvirtxml.Domain, error) {
	text, err := d.GetXMLDesc(0)
	if err != nil {
		return nil, err
	}
	return guestxml.Parse(text)
}

// liveDisk returns a disk of the running guest. It is zero if the guest has no such disk.
func liveDisk(d restrainable, target string) (libvirtxml.DomainDisk, error) {
	domain, err := liveDomain(d)
	if err != nil {
		return libvirtxml.DomainDisk{}, err
	}
	for _, disk := range guestxml.WritableDisks(domain) {
		if disk.Target.Dev == target {
			return *disk, nil
		}
	}
	return libvirtxml.DomainDisk{}, nil
}

// whilePaused calls f while the guest is paused. A guest that was not running stays as it is.
func whilePaused(d restrainable, f func() error) error {
	state, _, err := d.GetState()
	if err != nil {
		return err
	}
	if state != libvirt.DOMAIN_RUNNING {
		return f()
	}
	r, err := readRestraints(d)
	if err != nil {
		return err
	}
	jobs, err := unpausedJobs(d)
	if err != nil {
		return err
	}
	r.Paused, r.Jobs = true, append(r.Jobs, jobs...) // The end of an earlier pause may have failed.
	if err := r.write(d); err != nil {
		return err
	}

	if err = suspendBeside(d, r.Jobs); err == nil {
		err = f()
	}
	if failure := resume(d); failure != nil && err != nil {
		return failure // The caller must not take this for a mere failure of f, and go on.
	}
	return err // After a pivot, releaseAfter tries again.
}

// unpausedJobs returns the IDs of the block jobs of all disks, except those that somebody else has paused.
func unpausedJobs(d restrainable) (ids []string, err error) {
	text, err := d.QemuMonitorCommand(`{"execute":"query-block-jobs"}`, libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT)
	var reply struct {
		Return []struct {
			ID     string `json:"device"`
			Paused bool
		}
	}
	if err == nil {
		err = json.Unmarshal([]byte(text), &reply)
	}
	if err != nil {
		return nil, fmt.Errorf("list the block jobs: %w", err)
	}
	for _, job := range reply.Return {
		if !job.Paused {
			ids = append(ids, job.ID)
		}
	}
	return ids, nil
}

// suspendBeside pauses a guest, and leaves its jobs running. They are paused meanwhile, because a guest that stops takes
// its disks from their I/O threads. QEMU 10.0.13 can abort in job_set_aio_context if a job is running in one.
func suspendBeside(d restrainable, jobs []string) error {
	if err := tellJobs(d, "job-pause", jobs); err != nil {
		return err
	}
	if err := d.Suspend(); err != nil {
		return err
	}
	return tellJobs(d, "job-resume", jobs)
}

// tellJobs sends a command to each job. A refusal is no error: that job has ended, or is in the wanted state already.
func tellJobs(d restrainable, command string, ids []string) error {
	for _, id := range ids {
		request, _ := json.Marshal(map[string]any{"execute": command, "arguments": map[string]string{"id": id}})
		if _, err := d.QemuMonitorCommand(string(request), libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT); err != nil {
			return fmt.Errorf("%s %s: %w", command, id, err)
		}
	}
	return nil
}

// resume ends a pause that is in the note, unless the guest is now paused for another reason, such as an I/O error.
func resume(d restrainable) error {
	r, err := readRestraints(d)
	if err != nil || !r.Paused {
		return err
	}
	state, reason, err := d.GetState()
	if err != nil {
		return err
	}
	why := libvirt.DomainPausedReason(reason) // libvirt may forget it when it restarts.
	if state == libvirt.DOMAIN_PAUSED && (why == libvirt.DOMAIN_PAUSED_USER || why == libvirt.DOMAIN_PAUSED_UNKNOWN) {
		if err := d.Resume(); err != nil {
			return fmt.Errorf("resume the guest: %w", err)
		}
	}
	if err := tellJobs(d, "job-resume", r.Jobs); err != nil { // suspendBeside may have been interrupted.
		return err
	}
	r.Paused, r.Jobs = false, nil
	return r.write(d)
}

// limitWrites allows a disk that many writes per second, or fewer if its owner does. 0 restores the owner's limits.
func limitWrites(d restrainable, target string, limit uint64) error {
	r, err := readRestraints(d)
	if err != nil {
		return err
	}
	i := r.indexOf(target)
	if limit == 0 && i < 0 {
		return nil
	}
	disk, err := liveDisk(d, target)
	if err != nil {
		return err
	}

	present := *cmp.Or(disk.IOTune, &libvirtxml.DomainDiskIOTune{})
	if limit == 0 {
		if disk.Target != nil && present != r.Limited[i].Own { // It may be detached, or libvirt has refused the limit.
			if err := setRequestLimits(d, target, r.Limited[i].Own); err != nil {
				return err
			}
		}
		r.Limited = slices.Delete(r.Limited, i, i+1)
		return r.write(d)
	}

	if i < 0 {
		i = len(r.Limited)
		r.Limited = append(r.Limited, limitedDisk{target, present})
		if err := r.write(d); err != nil {
			return err
		}
	}
	own := r.Limited[i].Own
	set := func() error {
		return setRequestLimits(d, target, libvirtxml.DomainDiskIOTune{ // QEMU does not combine a total with a limit for writes.
			ReadIopsSec:  cmp.Or(own.ReadIopsSec, own.TotalIopsSec),
			WriteIopsSec: min(limit, cmp.Or(own.WriteIopsSec, own.TotalIopsSec, limit)),
		})
	}
	domain, err := liveDomain(d)
	if err != nil {
		return err
	}
	// QEMU before 10.0.15 and 11.1.3 can crash if an I/O thread submits a request while the disk gets its first limit.
	if domain.IOThreads > 0 && present == (libvirtxml.DomainDiskIOTune{}) {
		return whilePaused(d, set)
	}
	return set()
}

// setRequestLimits replaces a disk's limits for requests per second. libvirt keeps those for bytes, and its group.
func setRequestLimits(d restrainable, target string, t libvirtxml.DomainDiskIOTune) error {
	err := d.SetBlockIoTune(target, &libvirt.DomainBlockIoTuneParameters{
		TotalIopsSecSet: true, TotalIopsSec: t.TotalIopsSec,
		ReadIopsSecSet: true, ReadIopsSec: t.ReadIopsSec,
		WriteIopsSecSet: true, WriteIopsSec: t.WriteIopsSec,
		TotalIopsSecMaxSet: true, TotalIopsSecMax: t.TotalIopsSecMax,
		ReadIopsSecMaxSet: true, ReadIopsSecMax: t.ReadIopsSecMax,
		WriteIopsSecMaxSet: true, WriteIopsSecMax: t.WriteIopsSecMax,
		TotalIopsSecMaxLengthSet: true, TotalIopsSecMaxLength: t.TotalIopsSecMaxLength,
		ReadIopsSecMaxLengthSet: true, ReadIopsSecMaxLength: t.ReadIopsSecMaxLength,
		WriteIopsSecMaxLengthSet: true, WriteIopsSecMaxLength: t.WriteIopsSecMaxLength,
	}, libvirt.DOMAIN_AFFECT_LIVE)
	if err != nil {
		return fmt.Errorf("set the I/O limits of disk %s: %w", target, err)
	}
	return nil
}

// releaseAfter undoes the restraints of a disk's job. It keeps trying while libvirt is away, and tries once even if ctx
// has ended. What remains is left to ReleaseRestrained.
func releaseAfter(ctx context.Context, target string, disks func(context.Context) withDevices) {
	released := func(ctx context.Context) bool {
		return isReleased(disks(ctx)(func(d blockDevices) error {
			return errors.Join(resume(d), limitWrites(d, target, 0))
		}))
	}
	if !wait.Within(ctx, releaseLimit, releaseRetry, func() bool { return released(ctx) }) {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseOnExit)
		defer cancel()
		released(last)
	}
}

// isReleased interprets the result of a release. A guest that is gone or off has no restraints.
func isReleased(err error) bool {
	return err == nil || errors.Is(err, virt.ErrNoDomain) || virt.HasCode(err, libvirt.ERR_OPERATION_INVALID)
}

// EndPause resumes a guest that an earlier daemon has paused for a block job. For any other guest, it waits for no call
// to QEMU, and never fails.
func EndPause(ctx context.Context, h *virt.Host, name string) error {
	var paused atomic.Bool
	_ = h.WithConnection(ctx, "read the restraints of "+name, func(c *libvirt.Connect) error {
		return virt.WithNamedDomain(c, name, func(d *libvirt.Domain) error {
			r, err := readRestraints(d)
			paused.Store(r.Paused)
			return err
		})
	})
	if !paused.Load() {
		return nil
	}
	recordPivots(ctx, h)
	if err := h.WithDomain(ctx, name, "resume", func(d *libvirt.Domain) error { return resume(d) }); !isReleased(err) {
		return err
	}
	return nil
}

// ReleaseRestrained resumes the guests that an earlier daemon has paused for a block job, and restores their limits.
func ReleaseRestrained(ctx context.Context, h *virt.Host) error {
	recordPivots(ctx, h)
	names, err := virt.CollectDomains(ctx, h, libvirt.CONNECT_LIST_DOMAINS_ACTIVE, func(d *libvirt.Domain) (string, bool) {
		r, err := readRestraints(d)
		name, _ := d.GetName() // It asks nobody.
		return name, err != nil || r.Paused || len(r.Limited) > 0
	})
	for _, name := range names {
		failure := h.WithDomain(ctx, name, "resume and restore the I/O limits of", func(d *libvirt.Domain) error {
			r, err := readRestraints(d)
			err = errors.Join(err, resume(d))
			for _, disk := range r.Limited {
				err = errors.Join(err, limitWrites(d, disk.Target, 0))
			}
			return err
		})
		if !isReleased(failure) {
			err = errors.Join(err, failure)
		}
	}
	return err
}
