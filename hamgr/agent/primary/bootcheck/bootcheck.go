// Package bootcheck keeps a guest from booting on failed or missing disks while another host has all of its data.
package bootcheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/diskusage"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/health/diskhealth"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage"
)

const (
	// diskTimeout limits each examination of a guest's images, which may hang.
	diskTimeout = 3 * time.Second
	// replicaTimeout limits the question to the host with the replica.
	replicaTimeout = 10 * time.Second
	// autostartAttempts is how often autostart fails on missing images before it uses the replica. Their storage may
	// come up after its host.
	autostartAttempts = 3

	// backingCall precedes the path of an image in the name of a storageid.Call.
	backingCall = "the backing files of "
)

var (
	errMissing = errors.New("is missing")
	// errEditedToo means that a start on either host would discard something: the firmware state, or an edit.
	errEditedToo = errors.New("the replica lacks the guest's last edit; " +
		"use virsh start to reset that state, or undo the edit to start from the replica")
)

// Start calls boot to start a guest on this host, unless the guest's disks are lost and another host has a healthy
// copy. It then returns an error, after passing a requested start on to that host. Without such a copy, the guest gets
// its chance on whatever is left.
func Start(ctx context.Context, n *node.Node, p core.Protection, boot func() error) error {
	info, err := n.Libvirt.Inspect(ctx, p.Domain)
	if err != nil || !p.Disks || info.UUID != p.UUID || !info.IsOff() {
		return boot()
	}
	loss := cmp.Or(findLoss(ctx, n, info), findFirmwareLoss(ctx, n, p, info))
	if loss == nil {
		return boot()
	}
	if errors.Is(loss, errEditedToo) {
		return loss
	}

	if errors.Is(loss, errMissing) { // A hook of libvirt may provide the images.
		bootErr := boot()
		if bootErr == nil || mayStillStart(ctx, n, p) {
			return bootErr
		}
		boot = func() error { return bootErr }
	}

	state := n.Cluster.State()
	if _, member := state.Nodes[p.Spare.Node]; !member { // A removed host's replica cannot be booted.
		p.Spare = core.Spare{}
	}
	switch host := state.HealthyCopy(p); {
	case host == "": // No host has a healthy copy.
	case !p.StartsBesideCompleteReplica(): // The failure of this start makes the cluster turn to that copy.
		return fmt.Errorf("%w; %s has a healthy copy", loss, host)
	case changedWhileOff(ctx, n, p, info):
		p.Spare.CompleteAt = 0
	default:
		return passOn(ctx, n, p, loss)
	}
	if err := boot(); err != nil {
		return fmt.Errorf("%w; %s (%w)", loss, p.LostDisksAdvice(), err)
	}
	return nil
}

// mayStillStart reports whether a failed start is not final: libvirt may be completing it, or autostart will retry.
func mayStillStart(ctx context.Context, n *node.Node, p core.Protection) bool {
	info, err := n.Libvirt.Inspect(ctx, p.Domain)
	return err != nil || !info.IsOff() || p.Booted && p.Refusals < autostartAttempts
}

// findLoss says why the guest's disks on this host cannot be used. It returns nil unless that is known.
func findLoss(ctx context.Context, n *node.Node, info virt.Info) error {
	ctx, cancel := context.WithTimeout(ctx, diskTimeout)
	defer cancel()
	domain, _ := image.Resolved(ctx, n.Libvirt, info.Domain) // After an error, only the volumes in pools are unknown.

	for _, path := range diskusage.Images(domain) {
		if part := n.Storage.Check(ctx, path); part.Health == core.HealthFailed {
			return errors.New(part.Describe(n.Name))
		}
	}
	for _, disk := range guestxml.WritableDisks(domain) {
		path := image.PathOf(disk)
		if !filepath.IsAbs(path) {
			continue
		}
		isRaw := disk.Driver != nil && disk.Driver.Type == "raw" // Its guest can write any header.
		missing, err := storageid.Once(ctx, diskTimeout, "read "+path, func() (string, error) { return findMissing(path, isRaw) })
		switch {
		case missing != "":
			return fmt.Errorf("%s %w on %s", missing, errMissing, n.Name)
		case diskhealth.IsDeviceError(err):
			n.Storage.NoteError(path, err)
			return fmt.Errorf("%s cannot be read on %s: %w", path, n.Name, err)
		}
	}
	return nil
}

// findFirmwareLoss is findLoss for firmware state that a complete replica still has. Its error is not errMissing, because
// libvirt would boot the guest with an empty state, which would then replace that of the replica.
func findFirmwareLoss(ctx context.Context, n *node.Node, p core.Protection, info virt.Info) error {
	if !p.StartsBesideCompleteReplica() {
		return nil
	}
	loss, _ := storageid.Once(ctx, diskTimeout, "examine the firmware state of "+p.Domain, func() (loss, _ error) {
		switch path := diskmirror.LostFirmware(n, p, info); {
		case path == "":
		case diskmirror.SettingsChanged(n, p, info):
			loss = fmt.Errorf("%s is missing on %s, and %w", path, n.Name, errEditedToo)
		default:
			loss = fmt.Errorf("%s is missing on %s", path, n.Name)
		}
		return loss, nil
	})
	return loss
}

// MissingBacking returns the backing file of a qcow2 image that is known not to exist, or "". It may be called
// regularly, because storage that hangs blocks only one thread for each image.
func MissingBacking(ctx context.Context, path string) (string, error) {
	if !filepath.IsAbs(path) {
		return "", nil
	}
	missing, err := storageid.Call(ctx, backingCall+path, func() (string, error) { return findMissing(path, false) })
	if errors.Is(err, fs.ErrPermission) { // With root_squash, only QEMU's user may have access.
		return "", nil
	}
	return missing, err
}

// findMissing reads what QEMU reads first of an image and of its backing files, and returns the one that does not exist.
func findMissing(path string, isRaw bool) (missing string, err error) {
	chain, err := storage.BackingChain(path)
	if err != nil {
		return "", err
	}
	if n := len(chain); n > 0 && !isRaw && !strings.Contains(chain[n-1], ":") { // Otherwise it may be on the network.
		path = chain[n-1]
	}
	if _, err = os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return path, nil
	}
	return "", err
}

// changedWhileOff looks for changes that are too recent for the cluster to know. A disk that hangs counts as
// unchanged, because nobody can write to it.
func changedWhileOff(ctx context.Context, n *node.Node, p core.Protection, info virt.Info) bool {
	changed, _ := storageid.Once(ctx, diskTimeout, "examine the images of "+p.Domain, func() (bool, error) {
		return diskmirror.ImagesChanged(n, p) || diskmirror.DisksRedefined(n, p, info), nil
	})
	return changed
}

// passOn has the guest booted from its complete replica, and returns the reason why it does not start here. If the
// other host is not ready, the guest stays off, and its replica stays complete.
func passOn(ctx context.Context, n *node.Node, p core.Protection, loss error) error {
	if err := checkReplica(ctx, n, p); err != nil {
		return fmt.Errorf("%w; %s (%w)", loss, p.LostDisksAdvice(), err)
	}

	// LeavesNewer keeps the disks here, which may only be unmounted, and may have been changed without a trace.
	err := n.Tell(ctx, core.Command{
		Kind: core.BootSpare, Domain: p.Domain, Generation: p.Generation, Backup: p.Spare.Node, LeavesNewer: true,
		Cause: "it starts from its complete replica, because " + loss.Error(),
	})
	if err != nil {
		return fmt.Errorf("%w; pass the start on to %s: %w", loss, p.Spare.Node, err)
	}
	return fmt.Errorf("%w; it starts on %s instead", loss, p.Spare.Node)
}

func checkReplica(ctx context.Context, n *node.Node, p core.Protection) error {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	copies, err := n.Host(n.Cluster.State().Nodes[p.Spare.Node]).DiskCopies(ctx, p.Domain)
	if err != nil {
		return fmt.Errorf("list the copies on %s: %w", p.Spare.Node, err)
	}

	intact := func(c apiv1.DiskCopy) bool { // It is listed as outdated while the guest is being started.
		return c.Role == core.RoleReplica && !c.Diverged &&
			(c.State == core.CopyUpToDate || c.State == core.CopyOutdated)
	}
	if !slices.ContainsFunc(copies, intact) {
		return fmt.Errorf("%s cannot read its replica", p.Spare.Node)
	}
	return nil
}
