package safepath

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

const qemuUser, qemuGroup = 64055, 64056

// runQEMUAs makes libvirt's directory belong to a user and a group.
func runQEMUAs(t *testing.T, uid, gid int) {
	t.Helper()
	check.NeedRoot(t)
	was := QEMUDir
	t.Cleanup(func() { QEMUDir = was })
	QEMUDir = t.TempDir()
	check.Must(t, os.Chown(QEMUDir, uid, gid))
}

// chown -R changes the owner of a link, but not that of its target.
func TestLinksThatWereGivenToQEMU(t *testing.T) {
	runQEMUAs(t, qemuUser, qemuGroup)
	for name, c := range map[string]struct {
		dirOwner, linkOwner int
		dirMode             uint32
		target              string
		want                error
	}{
		"in root's directory":              {0, qemuUser, 0o755, "private", nil},
		"to a pool that is not mounted":    {0, qemuUser, 0o755, "missing", fs.ErrNotExist},
		"a stranger's":                     {0, stranger, 0o755, "private", ErrPlanted},
		"a stranger's to a pool":           {stranger, stranger, 0o755, "pool", ErrPlanted},
		"in QEMU's directory":              {qemuUser, qemuUser, 0o755, "private", ErrPlanted},
		"in a group's directory":           {0, qemuUser, 0o775, "private", ErrPlanted},
		"in everybody's directory":         {0, qemuUser, 0o757, "private", ErrPlanted},
		"from QEMU's directory to a pool":  {qemuUser, qemuUser, 0o755, "pool", nil},
		"from QEMU's directory into it":    {qemuUser, qemuUser, 0o755, "pool/" + PoolMarker, ErrPlanted},
		"from a public directory, to it":   {0, qemuUser, 0o1777, "pool", ErrPlanted},
		"from QEMU's directory to nothing": {qemuUser, qemuUser, 0o755, "missing", ErrPlanted},
	} {
		t.Chdir(t.TempDir())
		check.Must(t, errors.Join(os.Mkdir("private", 0o700), os.Mkdir("pool", 0o755), os.WriteFile("pool/"+PoolMarker, nil, 0o600),
			os.Mkdir("dir", 0o700), unix.Chmod("dir", c.dirMode), os.Chown("dir", c.dirOwner, 0),
			os.Symlink("../"+c.target, "dir/link"), os.Lchown("dir/link", c.linkOwner, 0)))
		if err := With("dir/link", func(string) error { return nil }); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

type aclEntry struct {
	Tag, Rights uint16
	ID          uint32
}

const aclOwner, aclMask, aclOthers, noID = 0x01, 0x10, 0x20, ^uint32(0)

func setACL(t *testing.T, dir, attribute string, entries ...aclEntry) {
	t.Helper()
	const version = 2
	acl, err := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, entries)
	check.Must(t, errors.Join(err, unix.Setxattr(dir, attribute, acl, 0)))
}

// checkWithACL returns the result of Check for a directory of root and a group, whose ACL has one more entry.
func checkWithACL(t *testing.T, group int, groupRights, mask uint16, named aclEntry) error {
	t.Helper()
	dir := t.TempDir()
	check.Must(t, os.Chown(dir, 0, group))
	entries := []aclEntry{{aclOwner, 7, noID}, named, {aclOwningGroup, groupRights, noID}, {aclMask, mask, noID}, {aclOthers, 5, noID}}
	if named.Tag == aclGroup { // The kernel wants them sorted.
		entries[1], entries[2] = entries[2], entries[1]
	}
	setACL(t, dir, aclAttribute, entries...)
	return Check(dir)
}

func TestACLThatLetsAStrangerWriteExposesADirectory(t *testing.T) {
	runQEMUAs(t, qemuUser, qemuGroup)
	for name, c := range map[string]struct {
		group             int
		groupRights, mask uint16
		named             aclEntry
		writer            string
	}{
		"a stranger reads":            {0, 7, 7, aclEntry{aclUser, 5, stranger}, ""},
		"a stranger writes":           {0, 5, 7, aclEntry{aclUser, 7, stranger}, "user 65534"},
		"the mask prevents that":      {0, 5, 5, aclEntry{aclUser, 7, stranger}, ""},
		"a stranger's group writes":   {0, 5, 7, aclEntry{aclGroup, 7, stranger}, "group 65534"},
		"root writes":                 {0, 5, 7, aclEntry{aclUser, 7, 0}, ""},
		"root's group writes":         {0, 5, 7, aclEntry{aclGroup, 7, 0}, ""},
		"QEMU writes":                 {0, 5, 7, aclEntry{aclUser, 7, qemuUser}, ""},
		"QEMU's group writes":         {0, 5, 7, aclEntry{aclGroup, 7, qemuGroup}, ""},
		"the owning group only reads": {stranger, 5, 7, aclEntry{aclUser, 7, qemuUser}, ""},
		"the owning group writes":     {stranger, 7, 7, aclEntry{aclUser, 7, qemuUser}, "group 65534"},
	} {
		err := checkWithACL(t, c.group, c.groupRights, c.mask, c.named)
		if exposed := errors.Is(err, ErrExposed) && strings.Contains(err.Error(), c.writer); exposed != (c.writer != "") || !exposed && err != nil {
			t.Errorf("%s: got %v, want the writer %q", name, err, c.writer)
		}
	}
}

func TestACLMayAdmitTheGroupsOfQEMUsAccount(t *testing.T) {
	account, err := user.LookupId(strconv.Itoa(stranger))
	check.Must(t, err)
	group, err := strconv.Atoi(account.Gid)
	check.Must(t, err)
	runQEMUAs(t, stranger, qemuGroup)
	check.Must(t, checkWithACL(t, 0, 5, 7, aclEntry{aclGroup, 7, uint32(group)}))

	QEMUDir += "/missing"
	if err := checkWithACL(t, 0, 5, 7, aclEntry{aclGroup, 7, uint32(group)}); !errors.Is(err, ErrExposed) {
		t.Errorf("got %v without libvirt, want ErrExposed", err)
	}
}

func TestUnreadableACLIsNoAnswer(t *testing.T) {
	e := entry{fd: -1, stat: unix.Stat_t{Mode: unix.S_IFDIR | 0o775}}
	if err := e.exposure(); err == nil || errors.Is(err, ErrExposed) {
		t.Errorf("got %v, want the error of the read", err)
	}
}

func TestNewDirectoriesCanBeTraversed(t *testing.T) {
	umasked, inherited := t.TempDir(), t.TempDir()
	setACL(t, inherited, "system.posix_acl_default", aclEntry{aclOwner, 7, noID}, aclEntry{aclOwningGroup, 0, noID}, aclEntry{aclOthers, 0, noID})
	check.Must(t, os.Chmod(umasked, 0o700))
	defer unix.Umask(unix.Umask(0o077))

	check.Must(t, errors.Join(MkdirAll(umasked+"/a/b", 0o755), MkdirAll(inherited+"/a", 0o711), MkdirAll(umasked+"/c", 0o700)))
	for dir, want := range map[string]fs.FileMode{
		umasked: 0o700, umasked + "/a": 0o711, umasked + "/a/b": 0o711, umasked + "/c": 0o700, inherited + "/a": 0o711,
	} {
		if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: got %v (%v), want the mode %o", dir, info, err, want)
		}
	}
}

// Another process may have created the directory in the meantime, or may have replaced it.
func TestModeIsChangedOnlyForANewDirectoryThatIsClosed(t *testing.T) {
	defer unix.Umask(unix.Umask(0o077))
	for name, c := range map[string]struct {
		exists  bool
		perm    uint32
		open    unix.Errno
		changed bool
	}{
		"it is closed":        {perm: 0o755, changed: true},
		"it is as requested":  {perm: 0o700},
		"it exists":           {perm: 0o755, exists: true},
		"it cannot be opened": {perm: 0o755, open: unix.EIO},
	} {
		top := t.TempDir()
		if c.exists {
			check.Must(t, os.Mkdir(top+"/new", 0o700))
		}
		dir, err := resolve(top)
		check.Must(t, err)

		var created entry
		changed := false
		check.Must(t, inject.Calls([]int32{unix.SYS_OPENAT, unix.SYS_FCHMODAT}, func(n inject.Notification) unix.Errno {
			if n.Call == unix.SYS_OPENAT {
				return c.open
			}
			changed = true
			return unix.EPERM
		}, func() { created, err = new(walker).create(dir, "new", c.perm) }))
		if dir.close(); err == nil {
			created.close()
		}
		if changed != c.changed || (err == nil) != (c.open == 0) {
			t.Errorf("%s: got %v and a change of the mode: %t, want %t", name, err, changed, c.changed)
		}
	}
}

func TestNobodyIsQEMUWithoutLibvirt(t *testing.T) {
	runQEMUAs(t, 0, 0)
	QEMUDir += "/missing"
	if _, _, known := QEMU(); known || isQEMU(0) || isQEMUGroup(0) {
		t.Errorf("got known = %t, QEMU's user: %t and its group: %t, want none", known, isQEMU(0), isQEMUGroup(0))
	}
}

func TestACLMayNotAdmitAGroupThatQEMUsAccountLacks(t *testing.T) {
	runQEMUAs(t, stranger, qemuGroup)
	if err := checkWithACL(t, 0, 5, 7, aclEntry{aclGroup, 7, qemuGroup + 1}); !errors.Is(err, ErrExposed) {
		t.Errorf("got %v, want ErrExposed", err)
	}
}

func TestIncompleteEntryOfAnACLIsIgnored(t *testing.T) {
	acl, err := binary.Append(make([]byte, aclHeaderSize), binary.LittleEndian, aclEntry{aclUser, 7, stranger})
	check.Must(t, err)
	for size := range len(acl) {
		if got := strangerIn(acl[:size], 0); got != "" {
			t.Errorf("%d bytes: got the writer %q, want none", size, got)
		}
	}
}

func TestUnprivilegedProcessTrustsRootAndItself(t *testing.T) {
	check.NeedRoot(t)
	defer func() { check.Must(t, errors.Join(syscall.Seteuid(0), syscall.Setegid(0))) }()
	check.Must(t, errors.Join(syscall.Setegid(stranger), syscall.Seteuid(stranger)))
	for id, want := range map[uint32]bool{0: true, stranger: true, qemuUser: false} {
		if isOwnUser(id) != want || isOwnGroup(id) != want {
			t.Errorf("%d: got %t for the user and %t for the group, want %t", id, isOwnUser(id), isOwnGroup(id), want)
		}
	}
}
