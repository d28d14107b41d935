package snapshot

import (
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// Tests replace these calls, because libvirt's test driver has no QEMU, changes no image and never fails.
var (
	createSnapshot = (*libvirt.Domain).CreateSnapshotXML
	revertSnapshot = (*libvirt.DomainSnapshot).RevertToSnapshot
	deleteSnapshot = (*libvirt.DomainSnapshot).Delete
	snapshotXML    = (*libvirt.DomainSnapshot).GetXMLDesc
	jobOf          = (*libvirt.Domain).GetJobInfo

	inspect              = (*virt.Host).Inspect
	persistentDefinition = (*virt.Host).PersistentDefinition
	readDefinition       = (*virt.Host).ReadDefinition
	define               = (*virt.Host).Define
	destroyIf            = (*virt.Host).DestroyIf
	qemuPID              = virt.QEMUPID
	transferred          = virt.Transferred

	checkSpace     = definition.CheckSnapshotSpace
	editSnapshots  = definition.EditSnapshots
	flushSnapshots = definition.FlushSnapshots

	stat            = image.Stat
	backingFiles    = image.BackingFiles
	allowMerge      = image.AllowMerge
	mergeDown       = image.MergeDown
	cancelMergeDown = image.CancelMergeDown
)
