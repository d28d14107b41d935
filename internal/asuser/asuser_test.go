package asuser_test

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"slices"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/test/check"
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
