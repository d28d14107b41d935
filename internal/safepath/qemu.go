package safepath

import (
	"os/user"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// Administrators give their pools to QEMU's user with chown -R or with an ACL, so that user is no stranger. But a guest
// that breaks out of QEMU acts as that user, so its links do not lead root to just any file.

// QEMUDir is a directory that libvirt gives to QEMU's user and group whenever it starts. Tests replace it.
var QEMUDir = "/var/lib/libvirt/qemu"

// PoolMarker is the name of a file that hamgr keeps in each storage pool that it uses.
const PoolMarker = ".hamgr-pool"

// QEMU returns the user and the group that libvirt runs QEMU as by default. It works while libvirt is down.
func QEMU() (uid, gid uint32, known bool) {
	var stat unix.Stat_t
	err := unix.Stat(QEMUDir, &stat)
	return stat.Uid, stat.Gid, err == nil
}

func isQEMU(id uint32) bool {
	uid, _, known := QEMU()
	return known && id == uid
}

// isQEMUGroup reports whether QEMU runs with a group. On Debian, that includes kvm.
func isQEMUGroup(id uint32) bool {
	uid, gid, known := QEMU()
	if !known || id == gid {
		return known
	}
	account, err := user.LookupId(strconv.Itoa(int(uid)))
	if err != nil {
		return false
	}
	groups, _ := account.GroupIds() // A group that cannot be looked up counts as a stranger's.
	return slices.Contains(groups, strconv.Itoa(int(id)))
}

// givenToQEMU reports whether a link belongs to QEMU's user, who could not have created it in dir.
func (e entry) givenToQEMU(dir entry) bool {
	return !dir.foreign() && dir.stat.Mode&(unix.S_IWGRP|unix.S_IWOTH) == 0 && isQEMU(e.stat.Uid)
}

// isPool reports whether e is a storage pool that hamgr already uses.
func (e entry) isPool() bool {
	return unix.Fstatat(e.fd, PoolMarker, new(unix.Stat_t), unix.AT_SYMLINK_NOFOLLOW) == nil
}
