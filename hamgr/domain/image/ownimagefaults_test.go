package image

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/inject"
)

// interceptAlso adds a call to those that this process will intercept. path is the index of the argument with its path.
func interceptAlso(call int32, name string, path int) {
	kind := storageCalls[call]
	kind.name, kind.path = name, path
	storageCalls[call] = kind
}

// faultyWork is prepared again for each failure. It returns the work, and a check of its result.
type faultyWork func(*testing.T) (work func() error, want func())

// failEachCall lets each call with one of the names fail once. The work must report that unless mayIgnore agrees, and
// must succeed when it is repeated.
func failEachCall(t *testing.T, calls *interceptor, names []string, prepare faultyWork, mayIgnore func(inject.Call) bool) {
	for step, reached := int32(1), true; reached; step++ {
		reached = false
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			work, want := prepare(t)
			var count atomic.Int32
			var failed atomic.Pointer[inject.Call]
			var err error
			calls.during(t, func(c inject.Call) unix.Errno {
				if slices.Contains(names, c.Name) && count.Add(1) == step {
					failed.Store(&c)
					return unix.EIO
				}
				return 0
			}, func() { err = work() })

			c := failed.Load()
			if reached = c != nil; reached && !errors.Is(err, unix.EIO) && (err != nil || mayIgnore == nil || !mayIgnore(*c)) {
				t.Errorf("got %v although %+v has failed", err, *c)
			}
			if reached {
				err = work()
			}
			must(t, err)
			want()
		})
	}
}

// ownImageCase is something that is done to an own image, with the failures that need no report.
type ownImageCase struct {
	prepare   faultyWork
	mayIgnore func(inject.Call) bool
}

func ownImageWork() map[string]ownImageCase {
	on := func(before func(leftGuest), work func(leftGuest) error, want func(leftGuest)) faultyWork {
		return func(t *testing.T) (func() error, func()) {
			g := leftFile(t)
			before(g)
			return func() error { return work(g) }, func() { want(g) }
		}
	}
	after := func(steps ...func(leftGuest) error) func(leftGuest) {
		return func(g leftGuest) {
			for _, step := range steps {
				must(g.T, step(g))
			}
		}
	}
	setAside, giveBack, beginMerge := leftGuest.setAside, leftGuest.giveBack, leftGuest.beginMerge
	interrupted := func(g leftGuest) error { g.changeOwn(func(o *Own) { o.IsAside = false }); return nil }
	placeholder := func(g leftGuest) error { return os.Symlink(placeholderFor(g.uuid), g.path) }
	deleteImage := func(g leftGuest) error { return os.Remove(g.own().Aside) }
	tidy := func(protected bool) func(leftGuest) error {
		return func(g leftGuest) error { _, err := g.tryTidy(g.h, protected); return err }
	}
	link := func(g leftGuest) error { g.giveBackWithALink(); return nil }
	lend := func(g leftGuest) error { return g.lendImage(g.Context()) }
	recognized := func(g leftGuest) {
		if o := g.own(); !o.ID.Distinct() || !o.isLent(g.Context()) {
			g.Errorf("got %+v, want an image that is recognized under the owner's name", o)
		}
	}
	inPlace := func(g leftGuest) { g.wantData(g.path, "data") }
	files := func(names ...string) func(leftGuest) { return func(g leftGuest) { g.wantFiles(names...) } }

	anyStat := func(c inject.Call) bool { return c.Name == "statx" } // An unknown answer changes nothing.
	anyLook := func(c inject.Call) bool { return anyStat(c) || c.Name == "readlink" }
	lookForLoan := func(c inject.Call) bool { return c.Name == "readlink" } // The next step fails if the name is lent.
	poolSearch := func(c inject.Call) bool { return anyStat(c) && !strings.Contains(c.Path, asideMark) }
	statOrRecord := func(c inject.Call) bool { return anyStat(c) || strings.Contains(c.Path+"/", "/own/") }
	return map[string]ownImageCase{
		"set aside":               {on(after(), setAside, leftGuest.wantAside), nil},
		"set aside again":         {on(after(setAside, giveBack), setAside, leftGuest.wantAside), nil},
		"complete setting aside":  {on(after(setAside, interrupted), setAside, leftGuest.wantAside), nil},
		"set aside beside a link": {on(after(setAside, link), setAside, leftGuest.wantAside), anyStat},
		"lend to a copy":          {on(after(setAside, leftGuest.copyImage), lend, recognized), anyLook},
		"begin a merge":           {on(after(setAside), beginMerge, func(g leftGuest) { g.wantCheck(storageid.Present) }), lookForLoan},
		"end a merge":             {on(after(setAside, beginMerge), setAside, leftGuest.wantAside), anyLook},
		"give back":               {on(after(setAside), giveBack, inPlace), poolSearch},
		"start":                   {on(after(setAside), leftGuest.reclaim, inPlace), statOrRecord},
		"remove a placeholder":    {on(after(setAside, placeholder), tidy(true), leftGuest.wantAside), nil},
		"forget a deleted image":  {on(after(setAside, deleteImage), tidy(false), files()), anyLook},
		"list the images": {on(after(setAside), func(g leftGuest) error {
			_, err := Defined(g.Context(), g.h, "mover", g.uuid)
			return err
		}, leftGuest.wantAside), nil},
	}
}

func TestFailedChangeOfAnOwnImageIsReported(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		interceptAlso(unix.SYS_RENAMEAT, "rename", 1)
		interceptAlso(unix.SYS_SYMLINKAT, "link", 2)
		for name, c := range ownImageWork() {
			t.Run(name, func(t *testing.T) {
				failEachCall(t, calls, []string{"flush", "rename", "link"}, c.prepare, c.mayIgnore)
			})
		}
	})
}

func TestFailedLookAtAnOwnImageIsNoAnswer(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		delete(storageCalls, unix.SYS_FSYNC) // The interceptor itself reads a link for it.
		interceptAlso(unix.SYS_READLINKAT, "readlink", 1)
		for name, c := range ownImageWork() {
			t.Run(name, func(t *testing.T) { failEachCall(t, calls, []string{"readlink", "statx"}, c.prepare, c.mayIgnore) })
		}
	})
}

func TestRecordOfOwnImagesThatCannotBeStored(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		session := func(g leftGuest) error {
			i, err := g.h.Inspect(g.Context(), "mover")
			must(g.T, err)
			return RecordOwn(g.Context(), g.h, i, []Disk{{Target: "vda", Image: Image{Path: writeImage(g.T, g.path+".2")}}}, 2)
		}
		for name, c := range map[string]struct {
			start func(*testing.T) leftGuest
			work  func(leftGuest) error
			kept  bool
		}{
			"a session after which the record is wrong": {leftFile, session, false},
			"a session with a set-aside image":          {asideFile, session, true},
			"a retirement":                              {asideFile, func(g leftGuest) error { return g.retire("vda", "/other") }, true},
			"an adoption": {leftFile, func(g leftGuest) error {
				return AdoptOwn(g.Context(), g.h, core.Protection{Order: core.Order{Domain: "renamed", UUID: g.uuid}}, true)
			}, true},
		} {
			t.Run(name, func(t *testing.T) {
				g := c.start(t)
				calls.during(t, func(call inject.Call) unix.Errno {
					if call.Name == "flush" && filepath.Dir(call.Path) == ownDir(g.h) {
						return unix.ENOSPC
					}
					return 0
				}, func() { wantError(t, c.work(g), "record the own images of") })
				if got := g.own().Path == g.path; got != c.kept {
					t.Errorf("got the earlier record: %t, want %t", got, c.kept)
				}
			})
		}
	})
}

// copyImage replaces the set-aside image as a copy of its storage does.
func (g leftGuest) copyImage() error {
	o := g.own()
	return errors.Join(os.Rename(writeImage(g.T, g.path+".new"), o.Aside), os.Chtimes(o.Aside, time.Time{}, time.Unix(0, o.Version.Modified)))
}

func (g leftGuest) lendImage(ctx context.Context) error {
	return editImage(ctx, g.h, g.uuid, "vda", func(e *ownEdit, o *Own) error { return e.lend(ctx, o) })
}

func TestNoNameIsLentOnceTheStartHasGivenUp(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		g := asideFile(t)
		must(t, g.copyImage())
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		calls.during(t, func(c inject.Call) unix.Errno {
			if c.Name == "flush" { // The copy's identity is being recorded.
				cancel()
			}
			return 0
		}, func() { wantError(t, g.lendImage(ctx), "canceled") })
		g.wantAside()
	})
}
