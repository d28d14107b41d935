package safepath

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// The kernel presents an ACL as an extended attribute (include/uapi/linux/posix_acl_xattr.h). After a header, each entry
// has a tag and permissions of 16 bits, and an ID of 32 bits.
const (
	aclAttribute                = "system.posix_acl_access"
	aclHeaderSize, aclEntrySize = 4, 8
	maxAttributeSize            = 64 << 10

	aclUser, aclOwningGroup, aclGroup = 0x02, 0x04, 0x08
)

// groupExposure returns an error if the group bits of a directory's mode let a stranger write to it. With an ACL, those
// bits are only the limit for its entries; see acl(5).
func (e entry) groupExposure() error {
	if e.stat.Mode&unix.S_IWGRP == 0 {
		return nil
	}
	acl := make([]byte, maxAttributeSize)
	size, err := unix.Getxattr(e.pinned(), aclAttribute, acl)
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, errors.ErrUnsupported):
		if isOwnGroup(e.stat.Gid) {
			return nil
		}
		return e.openMode()
	case err != nil:
		return pathError("read the ACL of", e.path, err)
	}

	if writer := strangerIn(acl[:size], e.stat.Gid); writer != "" {
		return fmt.Errorf("an ACL lets %s write to %s, so %w", writer, e.path, ErrExposed)
	}
	return nil
}

// strangerIn names a user or a group that an ACL allows to write, other than those of root, this process and QEMU.
func strangerIn(acl []byte, owningGroup uint32) string {
	for entry := range slices.Chunk(acl[min(aclHeaderSize, len(acl)):], aclEntrySize) {
		if len(entry) < aclEntrySize || binary.LittleEndian.Uint16(entry[2:])&unix.W_OK == 0 {
			continue
		}
		switch tag, id := binary.LittleEndian.Uint16(entry), binary.LittleEndian.Uint32(entry[4:]); {
		case tag == aclUser && !isOwnUser(id) && !isQEMU(id):
			return fmt.Sprint("user ", id)
		case tag == aclGroup && !isOwnGroup(id) && !isQEMUGroup(id):
			return fmt.Sprint("group ", id)
		case tag == aclOwningGroup && !isOwnGroup(owningGroup):
			return fmt.Sprint("group ", owningGroup)
		}
	}
	return ""
}

func isOwnUser(id uint32) bool  { return id == 0 || int(id) == os.Geteuid() }
func isOwnGroup(id uint32) bool { return id == 0 || int(id) == os.Getegid() }
