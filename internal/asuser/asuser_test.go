package asuser_test

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

var stranger = asuser.User{UID: 64057, GID: 64057}

func TestFirstFindsTheUserWithAccess(t *testing.T) {
	squash.Run(t, func(share string) {
		private := squash.File(t, squash.Directory(t, share+"/vms", 0o700)+"/vda.raw", nil)
		for name, c := range map[string]struct {
			path  string
			users []asuser.User
			want  asuser.User
			err   error
		}{
			"public":       {share, []asuser.User{squash.QEMU}, asuser.Self, nil},
			"private":      {private, []asuser.User{stranger, squash.QEMU}, squash.QEMU, nil},
			"denied":       {private, []asuser.User{stranger}, asuser.Self, fs.ErrPermission},
			"missing":      {share + "/none", []asuser.User{squash.QEMU}, asuser.Self, fs.ErrNotExist},
			"missing file": {private + ".old", []asuser.User{squash.QEMU, stranger}, squash.QEMU, fs.ErrNotExist},
		} {
			got, err := asuser.First(func() error { return unix.Stat(c.path, new(unix.Stat_t)) }, c.users...)
			if got != c.want || !errors.Is(err, c.err) {
				t.Errorf("%s: got %v and %v, want %v and %v", name, got, err, c.want, c.err)
			}
		}
	})
}

func TestDoChangesOnlyItsOwnCall(t *testing.T) {
	squash.Run(t, func(share string) {
		create := func(name string) error { return os.WriteFile(share+name, nil, 0o600) }
		groups, err := asuser.Get(squash.QEMU, func() ([]int, error) {
			inner := asuser.Self.Do(func() error { return create("/inner") })
			groups, err := unix.Getgroups()
			return groups, errors.Join(err, inner, create("/outer"))
		})
		check.Must(t, err)
		if !slices.Contains(groups, squash.QEMU.GID) || slices.Contains(groups, 0) {
			t.Errorf("got the groups %v, want those of QEMU's user", groups)
		}
		check.Must(t, create("/later"))

		for name, want := range map[string]asuser.User{"/inner": asuser.Self, "/outer": squash.QEMU, "/later": asuser.Self} {
			if got := asuser.OwnerOf(share + name); got != want {
				t.Errorf("%s: got the owner %v, want %v", name, got, want)
			}
		}
	})
}

func TestCredentialHasTheGroupsOfTheAccount(t *testing.T) {
	if got := asuser.Self.Credential(); got != nil {
		t.Errorf("got %+v for this process, want nil", got)
	}

	account, err := user.Lookup("nobody")
	check.Must(t, err)
	uid, err := strconv.Atoi(account.Uid)
	check.Must(t, err)
	gid, err := strconv.Atoi(account.Gid)
	check.Must(t, err)

	got := asuser.User{UID: uid, GID: 7}.Credential()
	if got.Uid != uint32(uid) || got.Gid != 7 || !slices.Contains(got.Groups, uint32(gid)) {
		t.Errorf("got %+v, want user %d with the groups 7 and %d", got, uid, gid)
	}
}

func TestUserWithoutAnAccountHasOneGroup(t *testing.T) {
	if got, want := stranger.Credential().Groups, []uint32{uint32(stranger.GID)}; !slices.Equal(got, want) {
		t.Errorf("got the groups %v, want %v", got, want)
	}
}

func TestSelfKeepsTheGroupsOfTheProcess(t *testing.T) {
	squash.Run(t, func(string) {
		want := []int{7, 8}
		check.Must(t, syscall.Setgroups(want))
		if got, err := asuser.Get(asuser.Self, unix.Getgroups); !slices.Equal(got, want) {
			t.Errorf("got the groups %v and %v, want %v", got, err, want)
		}
	})
}

// inGoroutine runs do in a goroutine of its own. If that locks its thread, the thread ends with it.
func inGoroutine(do func()) {
	var running sync.WaitGroup
	running.Go(do)
	running.Wait()
}

// refuse makes a system call fail with EPERM on this thread, which must be locked.
func refuse(call uint32) error {
	listener, err := inject.Install([]unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	})
	if err != nil {
		return err
	}
	return unix.Close(int(listener))
}

func threadIsLocked() bool {
	header, _, _ := strings.Cut(string(debug.Stack()), "\n")
	return strings.Contains(header, "locked to thread")
}

func TestNothingRunsWithHalfOfTheRightsOfAUser(t *testing.T) {
	check.NeedRoot(t)
	for name, call := range map[string]uint32{
		"getgroups": unix.SYS_GETGROUPS, "setgroups": unix.SYS_SETGROUPS,
		"setfsgid": unix.SYS_SETFSGID, "setfsuid": unix.SYS_SETFSUID,
	} {
		t.Run(name, func(t *testing.T) {
			var setupErr, err error
			ran := false
			inGoroutine(func() {
				runtime.LockOSThread()
				setupErr = refuse(call)
				err = asuser.OnThisThread(stranger, func() error { ran = true; return nil })
			})

			check.Must(t, setupErr)
			if !errors.Is(err, unix.EPERM) {
				t.Errorf("got %v, want EPERM", err)
			}
			if ran {
				t.Error("got a call of the function, want none")
			}
		})
	}
}

func TestThreadGetsItsRightsBack(t *testing.T) {
	check.NeedRoot(t)
	path := t.TempDir() + "/later"
	var err error
	inGoroutine(func() {
		runtime.LockOSThread()
		err = errors.Join(asuser.OnThisThread(stranger, func() error { return nil }), os.WriteFile(path, nil, 0o600))
	})

	check.Must(t, err)
	if got := asuser.OwnerOf(path); got != asuser.Self {
		t.Errorf("got the owner %v for a later file, want root", got)
	}
}

func TestThreadIsSharedOnlyWhileItHasTheRightsOfTheProcess(t *testing.T) {
	check.NeedRoot(t)
	for name, c := range map[string]struct {
		f          func() error
		wantLocked bool
	}{
		"restored":           {f: func() error { return nil }},
		"cannot be restored": {f: func() error { return refuse(unix.SYS_SETGROUPS) }, wantLocked: true},
	} {
		t.Run(name, func(t *testing.T) {
			var during, after bool
			var err error
			inGoroutine(func() {
				err = asuser.OnThisThread(stranger, func() error { during = threadIsLocked(); return c.f() })
				after = threadIsLocked()
			})

			check.Must(t, err)
			if !during {
				t.Error("got a shared thread during the call, want a locked one")
			}
			if after != c.wantLocked {
				t.Errorf("got a locked thread after the call: %t, want %t", after, c.wantLocked)
			}
		})
	}
}
