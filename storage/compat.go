package storage

import (
	"time"

	"github.com/hamgr/hamgr/storage/wire"
)

// IsReplica reports whether no guest has run from the images in dir.
//
// Deprecated: Use Inspect, which tells an unreadable directory from a primary copy.
func IsReplica(dir string) bool { return Inspect(dir).Role == RoleReplica }

// IsWhole reports whether the replica in dir has had a commit.
//
// Deprecated: Use Inspect, which tells an unreadable replica from an unfinished one.
func IsWhole(dir string) bool {
	info := Inspect(dir)
	return info.Role == RoleReplica && info.Commit.Epoch > 0
}

// IsOf reports whether the replica in dir is an exact image of a session's last commit.
//
// Deprecated: Use Inspect.
func IsOf(dir, session string) bool {
	info := Inspect(dir)
	return info.Role == RoleReplica && info.State == Consistent && info.Commit.Session == session
}

// WholeUntil returns the time before which the copy in dir has all writes of a session, or zero.
//
// Deprecated: Use Inspect, which also reports whether the copy is crash-consistent.
func WholeUntil(dir, session string) time.Time {
	if info := Inspect(dir); session != "" && info.Commit.Session == session {
		return info.Until
	}
	return time.Time{}
}

// ReopenDisks moves the replica in old to dir and resumes it. It returns nil if that is not possible.
//
// Deprecated: Use Open with OpenOptions.Resume.
func ReopenDisks(old, dir, session string, disks []wire.Disk, known []wire.Moment) (*Disks, *wire.Moment) {
	d, err := Open(old, OpenOptions{Session: session, Disks: disks, Resume: &Resume{Known: known, Dir: dir}})
	if err != nil {
		return nil, nil
	}
	return d, d.Since()
}

// LeftDisks opens a replica that is an exact image of a session's last commit.
//
// Deprecated: Use Open.
func LeftDisks(dir, session string, disks []wire.Disk) (*Disks, error) {
	return Open(dir, OpenOptions{Session: session, Disks: disks})
}

// OlderDisks is like LeftDisks, but also opens a copy that is Unclean.
//
// Deprecated: Use Open with OpenOptions.Stale.
func OlderDisks(dir, session string, disks []wire.Disk) (*Disks, error) {
	return Open(dir, OpenOptions{Session: session, Disks: disks, Stale: true})
}

// Under returns the backing images of an image, as far as they can be read.
//
// Deprecated: Use BackingChain, which reports errors.
func Under(path string) []string {
	chain, _ := BackingChain(path)
	return chain
}

// NeededBy returns a user's image in dir that depends on one of hamgr's, or "" if there is none. It returns dir itself
// if that cannot be determined.
//
// Deprecated: Use Dependent, which reports errors.
func NeededBy(dir string) string {
	path, err := Dependent(dir)
	if err != nil {
		return dir
	}
	return path
}

// ForgetSeed withdraws the commit that a seed in dir has reached. It leaves other copies alone.
//
// Deprecated: ContinueDisks accepts a seed as it is.
func ForgetSeed(dir string) error {
	if info := Inspect(dir); info.State != Inconsistent || !info.note.Partial || info.Hello != nil {
		return nil
	}
	return withdrawClaims(dir)
}

// Doubt returns nil.
//
// Deprecated: The time of an open image is no evidence of a restore. Check detects one by its data.
func (d *Disks) Doubt() (resolve func()) { return nil }
