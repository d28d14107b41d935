package agent

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/check"
)

// incompressible returns data that takes its size on any file system.
func incompressible(mib int) []byte {
	data := make([]byte, mib<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // It never fails.
	return data
}

func TestWhatUsesTheSpaceOfAHost(t *testing.T) {
	const own = "h1 web1 image 1 web1.raw"
	onTemplate := func(l *leftImage, name, uuid string) {
		dir := filepath.Dir(l.path)
		l.must(os.WriteFile(dir+"/template", incompressible(4), 0o600))
		l.must(os.WriteFile(dir+"/"+name, incompressible(1), 0o600))
		disk := strings.Replace(fileDisk(dir+"/"+name), "<target",
			`<backingStore type="file"><format type="raw"/><source file="`+dir+`/template"/></backingStore><target`, 1)
		l.must(l.a.node.Libvirt.Define(l.Context(), guestXML(name, uuid, 65536, disk)))
	}
	for name, c := range map[string]struct {
		prepare func(*leftImage)
		want    []string
		fails   bool
	}{
		"an image":        {prepare: func(*leftImage) {}, want: []string{own}},
		"a deleted image": {prepare: func(l *leftImage) { l.must(os.Remove(l.path)) }},
		"a set-aside image": {
			prepare: func(l *leftImage) { l.wantAside(true) }, want: []string{"h1 web1 set-aside 1 web1.raw.hamgr-base"},
		},
		"a copy": {prepare: func(l *leftImage) {
			l.addCopy("vda.raw", incompressible(2))
			l.addCopy("vdb.raw", incompressible(3))
		}, want: []string{"h1 web1 primary 5 vda.raw vdb.raw", own}},
		"a copy in a definition": {
			prepare: func(l *leftImage) { l.define(fileDisk(l.addCopy("vda.raw", incompressible(2)))) },
			want:    []string{"h1 web1 primary 2 vda.raw"},
		},
		"a copy in a pool": {prepare: func(l *leftImage) {
			link := l.addCopy("vda.raw", nil)
			l.must(os.Remove(link))
			data := filepath.Join(l.TempDir(), "web1.hamgr", "data.raw")
			l.must(errors.Join(os.Mkdir(filepath.Dir(data), 0o700), os.WriteFile(data, incompressible(2), 0o600), os.Symlink(data, link)))
		}, want: []string{"h1 web1 primary 2 vda.raw data.raw", own}},
		"an unused copy": {prepare: func(l *leftImage) {
			l.addCopy("vda.raw", incompressible(2))
			l.unprotect(func(*core.Ended) {})
		}, want: []string{"h1 web1 copy 2 vda.raw", own}},
		"a shared template": {
			prepare: func(l *leftImage) { onTemplate(l, "web1", oldUUID); onTemplate(l, "web2", newUUID) },
			want:    []string{"h1 web1 image 5 web1 template", "h1 web2 image 1 web2"},
		},
		"an unreadable record": {prepare: func(l *leftImage) { l.breakPath(l.recordFile()) }, fails: true},
		"libvirt is not there": {prepare: func(l *leftImage) { l.a.node.Libvirt.Close() }, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			close(l.a.ready)
			l.must(os.WriteFile(l.path, incompressible(1), 0o600))
			c.prepare(l)
			list, err := l.a.DiskUsage(t.Context())
			var got []string
			for _, d := range list {
				line := fmt.Sprint(d.Host, " ", d.Domain, " ", d.Kind, " ", d.Bytes>>20)
				for _, path := range d.Paths {
					line += " " + filepath.Base(path)
				}
				got = append(got, line)
			}
			if !slices.Equal(got, c.want) || (err != nil) != c.fails {
				t.Errorf("got %q and %v, want %q, and an error: %t", got, err, c.want, c.fails)
			}
		})
	}
}

func TestUnreadableCopiesAreNotTakenForFreeSpace(t *testing.T) {
	for name, path := range map[string]func(*leftImage) string{
		"disk_dir": func(l *leftImage) string { return l.a.node.DiskDir }, "a guest's directory": (*leftImage).guestDir,
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeftImage(t)
			l.addCopy("vda.raw", nil)
			l.breakPath(path(l))
			if _, err := l.a.filesOfCopies(); err == nil {
				t.Error("got no error")
			}
		})
	}
}

func TestOnlyAGuestThatIsGoneMayLackItsFiles(t *testing.T) {
	l := newLeftImage(t)
	if list, err := l.a.filesOfGuests(t.Context(), []string{"gone", "web1"}); err != nil || len(list[len(list)-1].Paths) != 1 {
		t.Errorf("got %+v and %v, want the image of web1", list, err)
	}
	l.a.node.Libvirt.Close()
	if _, err := l.a.filesOfGuests(t.Context(), []string{"web1"}); err == nil {
		t.Error("got no error without libvirt")
	}
}

func TestStalledImagesCostOneWaitAndHideNoOthers(t *testing.T) {
	dir := t.TempDir()
	local := dir + "/local"
	check.Must(t, os.WriteFile(local, incompressible(1), 0o600))
	check.Must(t, os.Symlink(dir+"/web1.hamgr/data.raw", dir+"/0")) // Reading this link would hang too.
	synctest.Test(t, func(t *testing.T) {
		entries := []apiv1.DiskUsage{{Kind: imageKind, Paths: []string{local}}}
		for i := range 100 {
			path := fmt.Sprint(dir, "/", i)
			entries = append(entries, apiv1.DiskUsage{Kind: imageKind, Paths: []string{path}})
			go func() {
				_, _ = storageid.Call(t.Context(), path, func() (int, error) { time.Sleep(time.Hour); return 0, nil })
			}()
		}
		synctest.Wait()
		defer time.Sleep(time.Hour)

		began := time.Now()
		list := withSizes(t.Context(), entries, map[string]bool{})
		if took := time.Since(began); took > storageid.Patience || len(list) != len(entries) {
			t.Fatalf("got %d entries after %v, want %d after one wait", len(list), took, len(entries))
		}
		if list[0].Bytes>>20 != 1 || list[0].Problem != "" {
			t.Errorf("got %+v, want the size of the local image", list[0])
		}
		for _, d := range list[1:] {
			if !strings.HasSuffix(d.Problem, storageid.ErrStalled.Error()) || len(d.Paths) != 1 {
				t.Errorf("got %+v, want one path, and the stall as its problem", d)
			}
		}
	})
}

func TestCopiesHaveSizes(t *testing.T) {
	l := newLeftImage(t)
	close(l.a.ready)
	l.must(os.WriteFile(l.path, incompressible(1), 0o600))
	want := func(mib ...uint64) {
		t.Helper()
		copies, err := l.a.DiskCopies(t.Context(), "web1")
		var got []uint64
		for _, c := range copies {
			got = append(got, c.Bytes>>20)
		}
		if !slices.Equal(got, mib) || err != nil {
			t.Errorf("got %v MiB and %v, want %v", got, err, mib)
		}
	}
	copied := l.addCopy("vda.raw", incompressible(2))
	want(2, 1)
	l.define(fileDisk(copied) + strings.Replace(fileDisk(l.path), `"vda"`, `"vdb"`, 1))
	want(3)
}
