package storageid

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// ReadMounts returns the kernel's mount table. It touches no file system, so dead storage does not delay it.
func ReadMounts() ([]*mountinfo.Info, error) {
	table, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	return table, nil
}

// MountOf returns the innermost mount that contains an absolute path without links, or nil. Of several mounts on the
// same directory, the last one hides the others.
func MountOf(table []*mountinfo.Info, path string) (found *mountinfo.Info) {
	for _, m := range table {
		contains := strings.HasPrefix(path+"/", strings.TrimSuffix(m.Mountpoint, "/")+"/")
		if contains && (found == nil || len(m.Mountpoint) >= len(found.Mountpoint)) {
			found = m
		}
	}
	return found
}

// The three lists of file systems below differ, because they answer different questions.

// SharedImageTypes names the file systems on which all hosts are assumed to see the same images, by their type in
// statfs(2). It decides what is replicated: such images are not copied, and no replica may be stored there. A missing
// entry only costs a copy, whereas a wrong one leaves a disk without a replica.
var SharedImageTypes = map[uint32]string{
	unix.NFS_SUPER_MAGIC:   "NFS",
	unix.SMB_SUPER_MAGIC:   "SMB",
	unix.SMB2_SUPER_MAGIC:  "SMB",
	unix.CIFS_SUPER_MAGIC:  "SMB",
	unix.CEPH_SUPER_MAGIC:  "CephFS",
	unix.OCFS2_SUPER_MAGIC: "OCFS2",
	0x01161970:             "GFS2",
}

// SharesFaults reports whether several hosts usually mount this file system, so that its failure may affect them all.
func SharesFaults(m *mountinfo.Info) bool {
	return slices.Contains([]string{
		"nfs", "nfs4", "cifs", "smb3", "ceph", "gfs2", "ocfs2", "lustre", "gpfs", "beegfs", "9p", "virtiofs",
		"fuse.glusterfs", "fuse.ceph-fuse", "fuse.sshfs", "fuse.mfs",
	}, m.FSType)
}

// NeedsServer reports whether a lookup on this file system may wait for a server or a local daemon. That includes the
// automounter and all of FUSE, whether they are shared or not.
func NeedsServer(m *mountinfo.Info) bool {
	kind, _, _ := strings.Cut(m.FSType, ".") // as in fuse.glusterfs
	return slices.Contains([]string{"nfs", "nfs4", "cifs", "smb3", "ceph", "fuse", "autofs"}, kind)
}
