// Package asuser accesses files with the rights of another user.
//
// An NFS server with root_squash treats root as nobody. Root can then neither read a guest's private image nor give a
// new file to QEMU's user, but it can still act as that user.
package asuser

import (
	"errors"
	"fmt"
	"io/fs"
	"os/user"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// User is a user and a primary group.
type User struct{ UID, GID int }

// Self stands for the rights of this process.
var Self User

// Do runs f with the user's rights on files. It affects neither the caller nor the goroutines that f starts. Files that
// f opens keep their rights afterwards.
func (u User) Do(f func() error) (err error) {
	done := make(chan struct{})
	go func() { // The caller's thread may be acting as another user.
		defer close(done)
		if u.UID == Self.UID {
			err = f()
		} else {
			err = u.onThisThread(f)
		}
	}()
	<-done
	return err
}

// Get is Do for a function with a result.
func Get[T any](u User, f func() (T, error)) (result T, err error) {
	err = u.Do(func() (err error) {
		result, err = f()
		return err
	})
	return result, err
}

// onThisThread must be the last call of its goroutine. If the thread does not get its rights back, it stays locked, and
// Go ends it together with the goroutine.
func (u User) onThisThread(f func() error) error {
	runtime.LockOSThread()
	groups, err := unix.Getgroups()
	if err != nil {
		return fmt.Errorf("read the groups of this process: %w", err)
	}
	defer func() {
		if setThread(User{unix.Geteuid(), unix.Getegid()}, groups) == nil {
			runtime.UnlockOSThread()
		}
	}()

	if err := setThread(u, u.groups()); err != nil {
		return fmt.Errorf("act as user %d: %w", u.UID, err)
	}
	return f()
}

// setThread changes the calling thread only. Unlike those in package syscall, these calls do not reach other threads.
func setThread(u User, groups []int) error {
	if err := unix.Setgroups(groups); err != nil {
		return err
	}
	if err := unix.Setfsgid(u.GID); err != nil {
		return err
	}
	return unix.Setfsuid(u.UID)
}

// groups returns the user's primary and supplementary groups. A user without an account has only the primary one.
func (u User) groups() []int {
	groups := []int{u.GID}
	account, err := user.LookupId(strconv.Itoa(u.UID))
	if err != nil {
		return groups
	}

	names, _ := account.GroupIds() // A missing group can only cause a permission error.
	for _, name := range names {
		if id, err := strconv.Atoi(name); err == nil {
			groups = append(groups, id)
		}
	}
	return groups
}

// Credential returns the credential for a process that runs as the user, or nil for Self.
func (u User) Credential() *syscall.Credential {
	if u.UID == Self.UID {
		return nil
	}

	c := &syscall.Credential{Uid: uint32(u.UID), Gid: uint32(u.GID)}
	for _, group := range u.groups() {
		c.Groups = append(c.Groups, uint32(group))
	}
	return c
}

// First runs f as Self, and then as each of the users for as long as it fails with fs.ErrPermission. It returns the
// user who was not denied and the result of f. If all were denied, it returns Self and the first error.
func First(f func() error, users ...User) (User, error) {
	denied := Self.Do(f)
	if !errors.Is(denied, fs.ErrPermission) {
		return Self, denied
	}

	for _, u := range users {
		if err := u.Do(f); !errors.Is(err, fs.ErrPermission) {
			return u, err
		}
	}
	return Self, denied
}
