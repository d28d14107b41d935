package localguests

import (
	"context"
	"errors"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/bootcheck"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/agent/takeover"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// host is the boundary to libvirt, the kernel's network devices and the guests' disks. Any call may fail or hang.
// realHost shows which function each method stands for.
type host interface {
	// Domains.
	Events(ctx context.Context) <-chan virt.Event
	List(ctx context.Context) (map[string]virt.Summary, error)
	Inspect(ctx context.Context, name string) (virt.Info, error)
	Stray(ctx context.Context, name string) (s virt.Stray, runs bool, err error)
	IsPaused(ctx context.Context, name string) (bool, error)
	PauseReason(name string) string
	Resume(ctx context.Context, name string) error
	Destroy(ctx context.Context, name string) error
	SetAutostart(ctx context.Context, name string, on bool) error

	// Network devices.
	IsolatedGuests() (uuids map[string]bool, err error)
	Isolate(s virt.Stray) error
	Reconnect(uuid string) error
	IsBlocked(taps []string) (bool, error)
	Unblock(taps []string) error
	Cut(taps []string) error

	// Definitions.
	LabelDefinition(ctx context.Context, name string, elsewhere bool) error
	RecordDefinition(ctx context.Context, name string) error
	RecordedDefinitions() (uuids []string)
	IsDefinitionRecorded(uuid string) (recorded, made bool)
	ForgetDefinition(uuid string) error
	ForgetRestoredOptions(uuid string) error
	CleanUpDefinition(ctx context.Context, uuid string) error
	CanUndefine(ctx context.Context, name, uuid string) (bool, error)
	Undefine(ctx context.Context, name, uuid string) (gone bool, err error)
	CompleteTakeover(ctx context.Context, p core.Protection) error

	// Disks.
	CheckNewest(ctx context.Context, name string, last image.LastRun, keepOlder bool) (apiv1.GuestDisks, error)
	AcknowledgeReplaced(ctx context.Context, name string) error
	PruneDiskRecords(keepNames []string)
	TrackWrites(ctx context.Context, p core.Protection)
	RemoveBitmaps(ctx context.Context, name string) error
	DisksChanged(p core.Protection, info virt.Info) bool
	SettingsChanged(p core.Protection, info virt.Info) bool
	LostFirmware(p core.Protection, info virt.Info) string
	MissingBacking(ctx context.Context, path string) (string, error)
	WatchImages(p core.Protection, isOff func() bool) error
}

// realHost is the host that the daemon runs on. It makes no decisions.
type realHost struct{ n *node.Node }

func (h realHost) Events(ctx context.Context) <-chan virt.Event {
	return h.n.Libvirt.Events(ctx,
		virt.EventStarted, virt.EventShutDown, virt.EventReconnected, virt.EventDefined, virt.EventDiskJobDone)
}

func (h realHost) List(ctx context.Context) (map[string]virt.Summary, error) {
	return h.n.Libvirt.List(ctx)
}

func (h realHost) Inspect(ctx context.Context, name string) (virt.Info, error) {
	return h.n.Libvirt.Inspect(ctx, name)
}

func (h realHost) Stray(ctx context.Context, name string) (virt.Stray, bool, error) {
	return h.n.Libvirt.Stray(ctx, name)
}

func (h realHost) IsPaused(ctx context.Context, name string) (bool, error) {
	return h.n.Libvirt.IsPaused(ctx, name)
}

func (realHost) PauseReason(name string) string { return virt.PauseReason(name) }

func (h realHost) Resume(ctx context.Context, name string) error {
	return h.n.Libvirt.Resume(ctx, name)
}

func (h realHost) Destroy(ctx context.Context, name string) error {
	return h.n.Libvirt.Destroy(ctx, name)
}

func (h realHost) SetAutostart(ctx context.Context, name string, on bool) error {
	return h.n.Libvirt.SetAutostart(ctx, name, on)
}

func (realHost) IsolatedGuests() (map[string]bool, error) { return virt.IsolatedGuests() }

func (realHost) Isolate(s virt.Stray) error { return s.CutOff() }

func (realHost) Reconnect(uuid string) error { return virt.Reconnect(uuid) }

func (realHost) IsBlocked(taps []string) (bool, error) { return bufferqdisc.Left(taps) }

func (realHost) Unblock(taps []string) error {
	return errors.Join(bufferqdisc.Clear(taps), input.Clear(taps))
}

func (realHost) Cut(taps []string) error { return errors.Join(input.Cut(taps), bufferqdisc.Drop(taps)) }

func (h realHost) LabelDefinition(ctx context.Context, name string, elsewhere bool) error {
	return h.n.Libvirt.LabelDefinition(ctx, name, elsewhere)
}

func (h realHost) ForgetRestoredOptions(uuid string) error {
	return definition.SetRestoredOptions(h.n.Libvirt.Images.Own, uuid, nil)
}

func (h realHost) RecordDefinition(ctx context.Context, name string) error {
	return definition.Record(ctx, h.n.Libvirt, name)
}

func (h realHost) RecordedDefinitions() []string { return definition.Recorded(h.n.Libvirt) }

func (h realHost) IsDefinitionRecorded(uuid string) (recorded, made bool) {
	return definition.IsRecorded(h.n.Libvirt, uuid)
}

func (h realHost) ForgetDefinition(uuid string) error { return definition.Forget(h.n.Libvirt, uuid) }

func (h realHost) CleanUpDefinition(ctx context.Context, uuid string) error {
	return definition.CleanUp(ctx, h.n.Libvirt, uuid)
}

func (h realHost) CanUndefine(ctx context.Context, name, uuid string) (bool, error) {
	return definition.IsRemovable(ctx, h.n.Libvirt, name, uuid)
}

func (h realHost) Undefine(ctx context.Context, name, uuid string) (bool, error) {
	return definition.UndefineFormer(ctx, h.n.Libvirt, name, uuid)
}

func (h realHost) CompleteTakeover(ctx context.Context, p core.Protection) error {
	return takeover.Complete(ctx, h.n, p)
}

func (h realHost) CheckNewest(
	ctx context.Context, name string, last image.LastRun, keepOlder bool,
) (apiv1.GuestDisks, error) {
	return image.CheckNewest(ctx, h.n.Libvirt, name, last, h.n.Name, keepOlder)
}

func (h realHost) AcknowledgeReplaced(ctx context.Context, name string) error {
	return image.AcknowledgeReplaced(ctx, h.n.Libvirt, name)
}

func (h realHost) PruneDiskRecords(keepNames []string) { image.PruneRecords(h.n.Libvirt, keepNames) }

func (h realHost) TrackWrites(ctx context.Context, p core.Protection) {
	diskmirror.TrackWrites(ctx, h.n, p)
}

func (h realHost) RemoveBitmaps(ctx context.Context, name string) error {
	return diskmirror.RemoveBitmaps(ctx, h.n.Libvirt, name)
}

func (h realHost) DisksChanged(p core.Protection, info virt.Info) bool {
	return diskmirror.ImagesChanged(h.n, p) || diskmirror.DisksRedefined(h.n, p, info)
}

func (h realHost) SettingsChanged(p core.Protection, info virt.Info) bool {
	return diskmirror.SettingsChanged(h.n, p, info)
}

func (h realHost) LostFirmware(p core.Protection, info virt.Info) string {
	return diskmirror.LostFirmware(h.n, p, info)
}

func (realHost) MissingBacking(ctx context.Context, path string) (string, error) {
	return bootcheck.MissingBacking(ctx, path)
}

func (h realHost) WatchImages(p core.Protection, isOff func() bool) error {
	return diskmirror.WatchImages(h.n, p, isOff)
}
