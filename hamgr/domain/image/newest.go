package image

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/durable"
)

// A guest that has moved runs from a copy of its disks, and its definition says so. A tool for configurations may define it anew from the files with which it was
// made, and its next start would take it back to that time. So each host notes from which files its guests have run last.

// LastRun is where a guest ran last, by what the cluster has agreed on. Empty: it was never protected.
type LastRun struct {
	Host, UUID string // another guest may have its name since
	Generation uint64
	Released   bool // it was running when its protection ended: then it has its disks on shared storage to itself again, without overlays
}

// diskNote is a file for each guest, by its name: who defines a guest anew may give it another UUID.
type diskNote struct {
	Disks      map[string]Image `json:"disks"`           // by target
	Older      []string         `json:"older,omitempty"` // other files from which it has run since, although they lack what these have
	Run        string           `json:"run"`             // of which QEMU
	Generation uint64           `json:"generation"`      // LastRun's then
	Replaced   bool             `json:"replaced,omitempty"`
}

// diskNotePath does not have the name itself, which may be as long as a file's can be.
func diskNotePath(h *virt.Host, name string) string {
	return filepath.Join(h.Images.Own, "newest", fmt.Sprintf("%x", sha256.Sum256([]byte(name))))
}

// CheckNewest compares the disks from which a guest runs, and those that its definition names, with those from which it ran last. A guest that hamgr keeps waiting, or that
// libvirt does not know, has none. keepOlder: those that it has now are its newest, whatever was before.
func CheckNewest(ctx context.Context, h *virt.Host, name string, last LastRun, here string, keepOlder bool) (g apiv1.GuestDisks, err error) {
	g = apiv1.GuestDisks{Domain: name, Node: here, Disks: []apiv1.DiskFile{}}
	err = h.WithDomain(ctx, name, "inspect the disks of", func(d *libvirt.Domain) error {
		now, defined, err := virt.LiveAndPersistent(d)
		noGuest := now != nil && virt.IsStandby(now) || now == nil && defined == nil
		if err != nil || noGuest {
			return err
		}
		r, err := virt.RunOf(d, name)
		if err != nil {
			return err
		}
		uuid, err := d.GetUUIDString()
		if err != nil {
			return err
		}
		path := diskNotePath(h, name)
		old, err := loadDiskNote(path)
		if err != nil {
			return err
		}
		look := diskLook{note: old, run: r, uuid: uuid, last: last, here: here, own: h.Images.Own}
		if now != nil {
			look.runs = writableImages(now)
			look.shared = last.Released && allShared(ctx, h, look.runs)
		}
		if defined != nil {
			look.defined = writableImages(defined)
		}
		if keepOlder {
			look.note = diskNote{Disks: look.runs, Run: r.ID, Generation: last.Generation, Replaced: true}
			if r.ID == "" {
				look.note.Disks = look.defined
			}
		}
		next := look.judge(&g)
		if reflect.DeepEqual(next, old) || len(next.Disks) == 0 {
			return nil
		}
		return next.save(path)
	})
	return g, err
}

// AcknowledgeReplaced is for a guest of which the cluster knows now that it has other disks than before.
func AcknowledgeReplaced(ctx context.Context, h *virt.Host, name string) error {
	return h.WithDomain(ctx, name, "record the disks of", func(*libvirt.Domain) error {
		n, err := loadDiskNote(diskNotePath(h, name))
		if err != nil {
			return err
		}
		n.Replaced = false
		return n.save(diskNotePath(h, name))
	})
}

func (n diskNote) save(path string) error { return durable.Record[diskNote](path).Store(n) }

// loadDiskNote fails if the note cannot be read, because it may be the only record of the newest disks. A damaged note
// will never be readable, so it counts as missing, and the guest's disks count as possibly replaced.
func loadDiskNote(path string) (diskNote, error) {
	n, _, err := durable.Record[diskNote](path).Load()
	if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
		return n, err
	}
	return n, nil
}

// PruneRecords is for guests that are gone: known are the names of those that libvirt or the cluster still knows.
func PruneRecords(h *virt.Host, known []string) {
	stay := map[string]bool{}
	for _, name := range known {
		stay[diskNotePath(h, name)] = true
	}
	files, _ := filepath.Glob(filepath.Join(h.Images.Own, "newest", "*")) // none before the first note
	for _, path := range files {
		if name, temporary := durable.Replaces(path); temporary && stay[filepath.Join(filepath.Dir(path), name)] {
			continue // it may be being written
		}
		if !stay[path] {
			_ = os.Remove(path)
		}
	}
}

func allShared(ctx context.Context, h *virt.Host, images map[string]Image) bool {
	for _, i := range images {
		if on, err := SharedOn(ctx, h, i.Path); err != nil || on == "" {
			return false
		}
	}
	return len(images) > 0
}

// diskLook is all that a judgement about a guest's disks goes by.
type diskLook struct {
	note          diskNote
	run           virt.Run
	uuid          string
	runs, defined map[string]Image
	last          LastRun
	here          string
	shared        bool   // all that it runs from is on shared storage, and up to date there
	own           string // Images.Own
}

// has looks at a file beside the newest one of the guest. started is when a QEMU began to write to the file.
func (l diskLook) has(newest, other string, started time.Time) content {
	switch {
	case newest == other, virt.GenerationOf(l.own, other) > l.note.Generation: // hamgr has brought the guest here since
		return hasAll
	case slices.Contains(l.note.Older, other):
		return hasLess
	}
	return compare(newest, other, started)
}

// content is what a file has, compared with the guest's newest one.
type content int

const (
	hasLess content = iota // or that is not known
	isNewer                // it was written later: perhaps it is a copy, with something added
	hasAll
)

// judge describes the guest, and returns what is to be noted.
func (l diskLook) judge(g *apiv1.GuestDisks) diskNote {
	next := diskNote{Disks: l.runs, Run: l.run.ID, Generation: l.last.Generation, Replaced: l.note.Replaced}
	older := map[string]string{}
	g.Running = l.run.ID != ""
	first := len(l.note.Disks) == 0 // after an upgrade, for example
	switch {
	case !g.Running && first && (l.last.Host == "" || l.last.Host == l.here):
		next.Disks, next.Replaced = l.defined, l.mayBeOlder(l.defined)
	case !g.Running:
		next = l.note
		for target, newest := range l.note.Disks { // somebody may have put a copy in its place
			if d, ok := l.defined[target]; ok && l.has(newest.Path, d.Path, time.Time{}) == isNewer {
				next.Disks = maps.Clone(next.Disks)
				next.Disks[target], next.Replaced = d, true
			}
		}
	case l.run.ID == l.note.Run, l.run.Migrated: // it has taken its data along, wherever they are now
	case l.ranElsewhereSince() && !l.shared:
		g.Elsewhere = l.last.Host
		next = l.note
	case first:
		next.Replaced = l.mayBeOlder(l.runs)
	default:
		for target, newest := range l.note.Disks {
			d, ok := l.runs[target]
			if !ok {
				continue
			}
			switch l.has(newest.Path, d.Path, l.run.Started) {
			case hasLess:
				older[target] = d.Path
			case isNewer:
				next.Replaced = true
			}
		}
		if len(older) > 0 {
			next = l.note
			next.Older = slices.Compact(slices.Sorted(maps.Values(older)))
		}
	}
	g.Replaced = next.Replaced
	for _, target := range slices.Sorted(maps.Keys(next.Disks)) {
		newest := next.Disks[target]
		f := apiv1.DiskFile{Target: target, Newest: newest.Path, Format: newest.Format, Runs: older[target], Own: virt.GenerationOf(l.own, newest.Path) > 0}
		st, err := os.Stat(newest.Path)
		if err == nil && st.Mode().IsRegular() {
			f.Written = st.ModTime()
		}
		f.Gone = errors.Is(err, fs.ErrNotExist) && filepath.IsAbs(newest.Path)
		if d, ok := l.defined[target]; ok && g.Elsewhere == "" {
			if has := l.has(newest.Path, d.Path, time.Time{}); has == hasLess || has == isNewer && g.Running {
				f.Defined = d.Path
			}
		}
		g.Disks = append(g.Disks, f)
	}
	return next
}

// mayBeOlder is for a guest that was protected while nobody noted its disks. Those into which hamgr has put it are its newest.
func (l diskLook) mayBeOlder(images map[string]Image) bool {
	return l.last.Host != "" && slices.ContainsFunc(slices.Collect(maps.Values(images)), func(i Image) bool { return virt.GenerationOf(l.own, i.Path) == 0 })
}

// compare goes by the times of two files.
func compare(newest, other string, started time.Time) content {
	was, err := os.Stat(newest)
	if errors.Is(err, fs.ErrNotExist) {
		return isNewer // it was moved, or merged into the other
	}
	is, otherErr := os.Stat(other)
	switch {
	case err != nil || otherErr != nil:
		return hasLess
	case os.SameFile(was, is):
		return hasAll
	case madeAfter(other, was.ModTime()):
		return isNewer
	case !was.Mode().IsRegular() || !is.Mode().IsRegular(), !is.ModTime().After(was.ModTime()), !started.IsZero() && is.ModTime().After(started):
		return hasLess
	}
	return isNewer
}

// madeAfter says that a file was not there at that time: what it has was put there later.
func madeAfter(path string, t time.Time) bool {
	var st unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_TYPE, &st)
	return err == nil && st.Mask&unix.STATX_BTIME != 0 && st.Mode&unix.S_IFMT == unix.S_IFREG && time.Unix(st.Btime.Sec, int64(st.Btime.Nsec)).After(t)
}

// Generation returns the highest generation of the directories in disk_dir that hold the guest's disks, or 0 if the
// guest has no disk there.
func Generation(h *virt.Host, i virt.Info) (generation uint64) {
	for _, image := range writableImages(i.Domain) {
		generation = max(generation, virt.GenerationOf(h.Images.Own, image.Path))
	}
	return generation
}

// UseNewest has a guest's definition name the disks from which it ran last.
func UseNewest(ctx context.Context, h *virt.Host, g apiv1.GuestDisks) error {
	text, t, err := h.ReadDefinition(ctx, g.Domain)
	if err != nil {
		return err
	}
	for _, e := range t.Devices("disk") {
		target := e.SelectElement("target").NotNil().SelectAttrValue("dev", "")
		at := slices.IndexFunc(g.Disks, func(d apiv1.DiskFile) bool { return d.Target == target && d.Defined != "" })
		if at >= 0 {
			SetSource(e, Image{Path: g.Disks[at].Newest, Format: g.Disks[at].Format}, Image{})
			if strings.HasPrefix(g.Disks[at].Newest, "/dev/") {
				e.CreateAttr("type", "block")
				e.SelectElement("source").RemoveAttr("file")
				e.SelectElement("source").CreateAttr("dev", g.Disks[at].Newest)
			}
		}
	}
	return h.Redefine(ctx, g.Domain, text, t.String())
}

// ranElsewhereSince reports whether the guest has run on another host since this host's note.
func (l diskLook) ranElsewhereSince() bool {
	return l.last.Host != "" && l.last.Host != l.here && l.last.UUID == l.uuid && l.note.Generation < l.last.Generation
}
