package storageid

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/test/check"
)

// stored returns the ID of a path as a later process reads it.
func stored(t *testing.T, path string) (id ID) {
	t.Helper()
	found, err := Identify(t.Context(), path)
	check.Must(t, err)
	text, err := json.Marshal(found)
	check.Must(t, err)
	check.Must(t, json.Unmarshal(text, &id))
	return id
}

func create(t *testing.T, path string) string {
	t.Helper()
	check.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check.Must(t, os.WriteFile(path, []byte("data"), 0o600))
	return path
}

func expect(t *testing.T, got Answer, want State, cause error) {
	t.Helper()
	if got.State != want || (got.Err == nil) != (want == Present) {
		t.Errorf("got %v (%v), want %v", got.State, got.Err, want)
	}
	if cause != nil && !errors.Is(got.Err, cause) {
		t.Errorf("got the cause %v, want %v", got.Err, cause)
	}
}

func TestResolveFile(t *testing.T) {
	for name, c := range map[string]struct {
		change func(path string) error
		want   State
	}{
		"written":           {func(path string) error { return os.WriteFile(path, []byte("more data"), 0o600) }, Present},
		"other mode":        {func(path string) error { return os.Chmod(path, 0o644) }, Present},
		"deleted":           {os.Remove, Gone},
		"directory deleted": {func(path string) error { return os.RemoveAll(filepath.Dir(path)) }, Gone},
		"restored":          {func(path string) error { return os.Rename(create(t, path+".new"), path) }, Changed},
		"unreadable": {
			func(path string) error { return errors.Join(os.Remove(path), os.Symlink(path, path)) }, Unreachable,
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := create(t, t.TempDir()+"/images/vda.raw")
			id := stored(t, path)
			if !id.Distinct() {
				t.Errorf("got %+v, want a distinct ID", id)
			}

			check.Must(t, c.change(path))
			expect(t, Resolve(t.Context(), id), c.want, nil)
		})
	}
}

func TestNameAloneIsNeverGone(t *testing.T) {
	id := ID{Name: create(t, t.TempDir()+"/vda.raw")}
	if id.Distinct() {
		t.Error("a name alone is distinct")
	}
	expect(t, Resolve(t.Context(), id), Present, nil)

	check.Must(t, os.Remove(id.Name))
	expect(t, Resolve(t.Context(), id), Unreachable, fs.ErrNotExist)
	expect(t, Resolve(t.Context(), ID{Name: "."}), Unreachable, nil)
}

func mount(t *testing.T, source, dir, kind string, flags uintptr) {
	t.Helper()
	check.Must(t, os.MkdirAll(dir, 0o700))
	check.Must(t, unix.Mount(source, dir, kind, flags, ""))
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
}

func TestResolveOnAMount(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	disk, other, pool := dir+"/disk", dir+"/other", dir+"/srv/ssd"
	mount(t, "tmpfs", disk, "tmpfs", 0)
	check.Must(t, os.Mkdir(other, 0o700))
	mount(t, disk, pool, "", unix.MS_BIND)
	file, root := stored(t, create(t, pool+"/g1/vda.raw")), stored(t, pool)
	both := func(want State, cause error) {
		t.Helper()
		expect(t, Resolve(t.Context(), file), want, cause)
		expect(t, Resolve(t.Context(), root), want, cause)
	}
	both(Present, nil)

	check.Must(t, unix.Unmount(pool, 0))
	both(Unreachable, ErrUnmounted)
	create(t, file.Name) // Somebody writes to the empty mount point.
	both(Unreachable, ErrUnmounted)
	check.Must(t, os.RemoveAll(pool))
	both(Unreachable, ErrUnmounted)

	mount(t, other, pool, "", unix.MS_BIND)
	both(Changed, ErrOtherFileSystem)

	check.Must(t, unix.Unmount(pool, 0))
	mount(t, disk, pool, "", unix.MS_BIND)
	both(Present, nil)

	mount(t, other, pool+"/g1", "", unix.MS_BIND)
	expect(t, Resolve(t.Context(), file), Changed, ErrOtherFileSystem)
}

func TestResolveWithALookup(t *testing.T) {
	recorded := ID{Name: "rbd:vms/web1", Label: "a"}
	for name, c := range map[string]struct {
		label string
		err   error
		want  State
	}{
		"same image":  {label: "a", want: Present},
		"other image": {label: "b", want: Changed},
		"no label":    {want: Changed},
		"deleted":     {err: fs.ErrNotExist, want: Gone},
		"server down": {err: unix.ETIMEDOUT, want: Unreachable},
	} {
		t.Run(name, func(t *testing.T) {
			lookup := func(_ context.Context, name string) (ID, error) { return ID{Name: name, Label: c.label}, c.err }
			expect(t, ResolveWith(t.Context(), recorded, lookup), c.want, c.err)
		})
	}
}

func TestEqualInodesNeedMoreEvidence(t *testing.T) {
	on := func(mount string, root uint64, file Node) ID {
		return ID{File: file, Mount: mount, FileSystem: Node{Inode: root}}
	}
	for name, c := range map[string]struct {
		recorded, found ID
		want            bool
	}{
		"reused inode":        {on("/a", 2, Node{Inode: 12, Born: 1}), on("/a", 2, Node{Inode: 12, Born: 2}), false},
		"reused inode on NFS": {on("/a", 2, Node{Inode: 12, Handle: "01"}), on("/a", 2, Node{Inode: 12, Handle: "02"}), false},
		"newer kernel":        {on("/a", 2, Node{Inode: 12, Handle: "01"}), on("/a", 2, Node{Inode: 12, Born: 1}), true},
		"mounted elsewhere":   {on("/a", 2, Node{Inode: 12, Born: 1}), on("/b", 3, Node{Inode: 12, Born: 1}), true},
		"other mount point":   {on("/a", 2, Node{Inode: 12, Born: 1e9}), on("/b", 2, Node{Inode: 12, Born: 1e9}), false},
		"other file system":   {on("/a", 2, Node{Inode: 12}), on("/a", 3, Node{Inode: 12}), false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := c.recorded.matches(c.found); got != c.want {
				t.Errorf("got a match: %v, want %v", got, c.want)
			}
		})
	}
}

func TestMatchNeedsBothTimesOfBirthOrTheSameMount(t *testing.T) {
	born, unknown := Node{Inode: 12, Born: 1}, Node{Inode: 12}
	for name, c := range map[string]struct {
		recorded, found ID
		want            bool
	}{
		"another inode":     {ID{File: born}, ID{File: Node{Inode: 13, Born: 1}}, false},
		"no recorded birth": {ID{File: unknown, Mount: "/a"}, ID{File: born, Mount: "/b"}, false},
		"no birth now":      {ID{File: born, Mount: "/a"}, ID{File: unknown, Mount: "/b"}, false},
		"the same mount":    {ID{File: born, Mount: "/a"}, ID{File: unknown, Mount: "/a"}, true},
	} {
		if got := c.recorded.matches(c.found); got != c.want {
			t.Errorf("%s: got a match: %v, want %v", name, got, c.want)
		}
	}
	if id := (ID{Label: "a"}); !id.Distinct() {
		t.Errorf("got %+v as not distinct, want a label to be enough", id)
	}
}

func TestNothingIsGoneBelowAnUnreadableDirectory(t *testing.T) {
	dir := t.TempDir()
	loop := dir + "/loop"
	check.Must(t, os.Symlink(loop, loop))
	missing := func(context.Context, string) (ID, error) { return ID{}, fs.ErrNotExist }

	below := stored(t, dir)
	below.Name = loop + "/vda.raw"
	for _, id := range []ID{below, {Name: below.Name, Mount: loop}} {
		got := ResolveWith(t.Context(), id, missing)
		if expect(t, got, Unreachable, nil); errors.Is(got.Err, ErrUnmounted) {
			t.Errorf("got %v, want the error of the directory", got.Err)
		}
	}
}

func TestFailedLookupMatchesNothing(t *testing.T) {
	missing := func(context.Context, string) (ID, error) { return ID{}, fs.ErrNotExist }
	expect(t, ResolveWith(t.Context(), ID{Name: "vms/a"}, missing), Gone, fs.ErrNotExist)
}

func TestAnswerExplainsWhatHasHappenedToTheMount(t *testing.T) {
	dir := t.TempDir()
	onOther := stored(t, dir)
	onOther.Name, onOther.FileSystem.Inode = dir+"/vda.raw", onOther.FileSystem.Inode+1
	for name, c := range map[string]struct {
		recorded ID
		want     string
	}{
		"empty mount point": {
			recorded: ID{Name: dir + "/vda.raw", Mount: dir},
			want:     dir + "/vda.raw is on " + dir + ", which is not mounted",
		},
		"another file system": {
			recorded: onOther,
			want:     dir + "/vda.raw was on " + onOther.Mount + ", where another file system is mounted now",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := Resolve(t.Context(), c.recorded).Err; fmt.Sprint(got) != c.want {
				t.Errorf("got %v, want %s", got, c.want)
			}
		})
	}
}
