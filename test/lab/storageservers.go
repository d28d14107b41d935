package lab

import (
	"context"
	"io"
)

// storagePackages has the servers, and the drivers that QEMU and libvirt need to reach them. QEMU comes from backports,
// so libdw must too.
const storagePackages = "ceph-mon ceph-osd ceph-common tgt nfs-ganesha nfs-ganesha-vfs " +
	"libvirt-daemon-driver-storage-rbd libvirt-daemon-driver-storage-iscsi-direct " +
	"qemu-block-extra/trixie-backports qemu-utils/trixie-backports libdw1t64/trixie-backports"

// withoutUnits follows the installation, so that stock hosts do not start the servers at boot.
const withoutUnits = "\nrm -rf \"$ram/host\"/etc/systemd/system/*.wants/ceph* " +
	"\"$ram/host\"/etc/systemd/system/*.wants/nfs* \"$ram/host\"/etc/systemd/system/*.wants/rpcbind* " +
	"\"$ram/host\"/etc/systemd/system/*.wants/rbdmap* \"$ram/host\"/etc/systemd/system/*.wants/tgt*"

// PrepareStorageServers is Prepare for a lab with NFS, Ceph and iSCSI. Package storageserver starts the servers.
func PrepareStorageServers(ctx context.Context, progress io.Writer) (Paths, error) {
	return prepareWith(ctx, progress, "storage", "hosts with NFS, Ceph and iSCSI, once (about two minutes)",
		storagePackages+withoutUnits)
}
