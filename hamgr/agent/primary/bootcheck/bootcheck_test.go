package bootcheck

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/health"
	"github.com/hamgr/hamgr/hamgr/health/diskhealth"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/internal/asuser/squash"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/storage/qcow2"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

const uuid = "699f9ef2-133d-48f6-abb1-be1f57c88a77"

// site is h1, which is about to start g1. h2 has a complete replica.
type site struct {
	*testing.T
	*clustertest.Cluster
	node   *node.Node
	domain *libvirt.Domain
	image  string

	replica core.DiskCopy
	listErr error
	booted  bool
}

func (s *site) guest() core.Protection { return s.Guest("g1") }

func (s *site) setSpare(spare core.Spare) { s.Edit("g1", func(p *core.Protection) { p.Spare = spare }) }

func newSite(t *testing.T, dir string) *site {
	s := &site{T: t, Cluster: clustertest.New(t, "h1", "h2"), image: filepath.Join(dir, "vda.raw")}
	s.replica = core.DiskCopy{Role: core.RoleReplica, State: core.CopyOutdated}
	s.Protect(core.Order{Domain: "g1", UUID: uuid, Disks: true}, "h1", "h2")
	s.Do("g1", core.Command{Kind: core.ShutDown},
		core.Command{Kind: core.SpareFound, Spare: &core.Spare{Node: "h2", Of: time.Now(), Complete: true}})
	s.Do("g1", s.State().StartCommand(s.guest(), "asked by operator"))
	h2 := hosts.Host{DiskCopies: func(context.Context, string) ([]apiv1.DiskCopy, error) {
		return []apiv1.DiskCopy{{DiskCopy: s.replica}}, s.listErr
	}}
	s.node = node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
		Host: func(core.Node) hosts.Host { return h2 },
	}, s)

	var stat unix.Stat_t
	check.Must(t, os.WriteFile(s.image, []byte("data"), 0o600))
	check.Must(t, unix.Stat(s.image, &stat))
	check.Must(t, durable.Record[any](s.node.NoteOf("images", uuid)).Store(map[string][]map[string]any{"images": {{
		"target": "vda", "path": s.image, "inode": stat.Ino, "size": stat.Size, "written_ns": stat.Mtim.Nano(),
	}}}))

	conn, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	s.node.Libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	s.domain, err = conn.DomainDefineXML(fmt.Sprintf(`<domain type="test"><name>g1</name><uuid>%s</uuid>
		<memory>1024</memory><os><type>hvm</type></os><devices>
		<disk type="file"><source file="%s"/><target dev="vda"/></disk></devices></domain>`, uuid, s.image))
	check.Must(t, err)
	t.Cleanup(func() {
		s.domain.Destroy()
		s.domain.Undefine()
		s.domain.Free()
		conn.Close()
		s.node.Libvirt.Close()
	})
	return s
}

func (s *site) start(bootErr error) error {
	return Start(s.Context(), s.node, s.guest(), func() error {
		s.booted = true
		return bootErr
	})
}

func (s *site) failStorage() { s.node.Storage.NoteFailure(s.image, "bad sector") }

func TestStartOnFailedStorage(t *testing.T) {
	const boots, refused, passedOn = "it boots here", "it stays off", "it boots on h2"
	edit := func(change func(*core.Protection)) func(*site) { return func(s *site) { s.Edit("g1", change) } }
	for name, test := range map[string]struct {
		change     func(*site)
		want, text string
	}{
		"a complete replica": {func(*site) {}, passedOn, "bad sector; it starts on h2"},
		"a stale replica":    {edit(func(p *core.Protection) { p.Spare.CompleteAt = 0 }), boots, "--lose-newer-writes"},
		"no replica":         {func(s *site) { s.setSpare(core.Spare{}) }, boots, "restore a backup"},
		"a removed host":     {edit(func(p *core.Protection) { p.Spare.Node = "h9" }), boots, "no other host has its disks"},
		"a changed image":    {func(s *site) { os.Truncate(s.image, 1) }, boots, "--lose-newer-writes"},
		"a running guest":    {func(s *site) { check.Must(s, s.domain.Create()) }, boots, "QEMU"},
		"another guest":      {edit(func(p *core.Protection) { p.UUID = "other" }), boots, "QEMU"},
		"shared disks":       {edit(func(p *core.Protection) { p.Disks = false }), boots, "QEMU"},
		"a current replica":  {func(s *site) { s.replica.State = core.CopyUpToDate }, passedOn, "it starts on h2"},
		"h2 is down":         {func(s *site) { s.listErr = errors.New("no route") }, refused, "no route"},
		"a failed replica":   {func(s *site) { s.replica.State = core.CopyFailed }, refused, "h2 cannot read"},
		"a diverged replica": {func(s *site) { s.replica.Diverged = true }, refused, "h2 cannot read"},
		"only old images":    {func(s *site) { s.replica.Role = core.RolePrimary }, refused, "h2 cannot read"},
		"a newer decision":   {func(s *site) { s.Cluster.Fail(core.ErrStaleGeneration) }, refused, "pass the start on"},
		"a restart after a crash": {func(s *site) {
			s.Do("g1", core.Command{Kind: core.Restored}, core.Command{Kind: core.Assign, Backup: "h2"}, core.Command{Kind: core.Synced})
		}, refused, "h2 has a healthy copy"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, t.TempDir())
			s.failStorage()
			test.change(s)
			err := s.start(errors.New("QEMU has exited"))

			got := refused
			if s.booted {
				got = boots
			} else if s.guest().BootsSpare("h2") {
				got = passedOn
			}
			if got != test.want || !strings.Contains(fmt.Sprint(err), test.text) {
				t.Errorf("got %q and %v, want %q and %q", got, err, test.want, test.text)
			}
		})
	}
}

func TestGuestBootsOnItsBestDisks(t *testing.T) {
	s := newSite(t, t.TempDir())
	if err := s.start(nil); err != nil || !s.booted {
		t.Errorf("on healthy storage: got %v and booted = %t, want a boot", err, s.booted)
	}
	s.failStorage()
	s.setSpare(core.Spare{})
	s.booted = false
	if err := s.start(nil); err != nil || !s.booted {
		t.Errorf("from its only copy: got %v and booted = %t, want a boot", err, s.booted)
	}
}

func TestMissingImageMayReturn(t *testing.T) {
	s := newSite(t, t.TempDir())
	check.Must(t, os.Remove(s.image))
	wantHere := func(when string, got, want error) {
		t.Helper()
		if !errors.Is(got, want) || s.guest().Primary != "h1" {
			t.Fatalf("%s: got %v on %s, want %v on h1", when, got, s.guest().Primary, want)
		}
	}
	failed := errors.New("no such file")
	wantHere("a hook mounts it", s.start(nil), nil)
	wantHere("libvirt answers late", Start(t.Context(), s.node, s.guest(), func() error {
		check.Must(t, s.domain.Create())
		return failed
	}), failed)
	check.Must(t, s.domain.Destroy())
	s.Edit("g1", func(p *core.Protection) { p.Booted = true })
	wantHere("the first autostart", s.start(failed), failed)

	s.Edit("g1", func(p *core.Protection) { p.Refusals = autostartAttempts })
	err := s.start(failed)
	if !s.guest().BootsSpare("h2") || s.guest().DisksSince != 3 {
		t.Errorf("got %+v and %v, want a boot on h2 that begins a new timeline", s.guest().Owner, err)
	}
}

func TestStartFindsAnUnreadableImage(t *testing.T) {
	v := volume.ForTest(t, volume.MinSize)
	s := newSite(t, v.Dir())
	check.Must(t, v.Sync())
	check.Must(t, volume.Evict(s.image))
	check.Must(t, v.Die())
	if err := s.start(nil); !s.guest().BootsSpare("h2") {
		t.Errorf("got %+v and %v, want a boot on h2", s.guest().Owner, err)
	}
	if got := s.node.Storage.Of(s.image).Health; got != core.HealthFailed {
		t.Errorf("got %s storage, want it failed", got)
	}
}

func TestManualStartTriesAMissingImageOnce(t *testing.T) {
	for name, hasReplica := range map[string]bool{"a complete replica": true, "no replica": false} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, t.TempDir())
			check.Must(t, os.Remove(s.image))
			if !hasReplica {
				s.setSpare(core.Spare{})
			}

			attempts := 0
			err := Start(t.Context(), s.node, s.guest(), func() error {
				attempts++
				return errors.New("no such file")
			})
			if attempts != 1 || !errors.Is(err, errMissing) {
				t.Errorf("got %d attempts and %v, want one attempt and a missing image", attempts, err)
			}
			if got := s.guest().BootsSpare("h2"); got != hasReplica {
				t.Errorf("got a boot on h2: %t, want %t", got, hasReplica)
			}
		})
	}
}

func TestImageWithoutAnAbsolutePathIsNotMissing(t *testing.T) {
	s := newSite(t, t.TempDir())
	info, err := s.node.Libvirt.Inspect(t.Context(), "g1")
	check.Must(t, err)
	info.Domain.Devices.Disks[0].Source.File.File = "images/vda.raw"
	if got := findLoss(t.Context(), s.node, info); got != nil {
		t.Errorf("got %v, want no loss", got)
	}
}

// A guest that is off on an overlay needs its set-aside image too. Its replica has the whole disk.
func TestStartWithoutTheImageBelowAnOverlay(t *testing.T) {
	for name, lost := range map[string]string{"control: the overlay is deleted": "/vda.raw", "the base is deleted": "/web.hamgr-base"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s, base := newSite(t, dir), dir+"/web.hamgr-base"
			var stat unix.Stat_t
			check.Must(t, errors.Join(os.WriteFile(base, []byte("data"), 0o600),
				os.WriteFile(s.image, qcow2.Header{BackingFile: base, BackingFormat: "raw"}.Bytes(), 0o600), unix.Stat(s.image, &stat)))
			check.Must(t, durable.Record[any](s.node.NoteOf("images", uuid)).Store(map[string][]map[string]any{"images": {{
				"target": "vda", "path": s.image, "inode": stat.Ino, "size": stat.Size, "written_ns": stat.Mtim.Nano(),
			}}}))

			check.Must(t, os.Remove(dir+lost))
			if err := s.start(errors.New("no such file")); !s.guest().BootsSpare("h2") {
				t.Errorf("got %v, want a start from the complete replica", err)
			}
		})
	}
}

func TestBackingFileIsMissingOnlyIfThatIsKnown(t *testing.T) {
	dir := t.TempDir()
	s, gone := newSite(t, dir), dir+"/gone"
	check.Must(t, errors.Join(os.WriteFile(dir+"/base", nil, 0o600), os.Symlink("loop", dir+"/loop")))
	info, err := s.node.Libvirt.Inspect(t.Context(), "g1")
	check.Must(t, err)
	for name, c := range map[string]struct{ format, backing, want string }{
		"it is there":                  {"qcow2", "base", "<nil>"},
		"it is gone":                   {"qcow2", gone, gone},
		"the format is not defined":    {"", gone, gone},
		"a guest has written a header": {"raw", gone, "<nil>"},
		"it is on the network":         {"qcow2", "nbd://server/base", "<nil>"},
		"it cannot be examined":        {"qcow2", "loop", "<nil>"},
		"it cannot be read":            {"qcow2", "/proc/self/mem", "input/output error"}, // Nothing is mapped at its start.
	} {
		disk := &info.Domain.Devices.Disks[0]
		if disk.Driver = nil; c.format != "" {
			disk.Driver = &libvirtxml.DomainDiskDriver{Type: c.format}
		}
		s.node.Storage = diskhealth.NewMonitor("h1", new(health.Table))
		check.Must(t, os.WriteFile(s.image, qcow2.Header{BackingFile: c.backing}.Bytes(), 0o600))
		if got := findLoss(t.Context(), s.node, info); !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestMissingBacking(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	check.Must(t, os.WriteFile("image", qcow2.Header{BackingFile: dir + "/gone"}.Bytes(), 0o600))
	for path, want := range map[string]string{dir + "/image": dir + "/gone", "rbd:pool/image": "", "image": ""} {
		if got, err := MissingBacking(t.Context(), path); got != want || err != nil {
			t.Errorf("%s: got %q and %v, want %q", path, got, err, want)
		}
	}
}

func TestImageThatHangsIsNotReadAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "image")
	synctest.Test(t, func(t *testing.T) {
		answer := make(chan bool)
		defer close(answer)
		_, _ = storageid.Call(t.Context(), backingCall+path, func() (bool, error) {
			return check.Receive(t, answer, "the end of the stall"), nil
		})
		if got, err := MissingBacking(t.Context(), path); got != "" || !errors.Is(err, storageid.ErrStalled) {
			t.Errorf("got %q and %v, want %v", got, err, storageid.ErrStalled)
		}
	})
}

func TestGuestWithoutItsFirmwareStateStartsFromItsReplica(t *testing.T) {
	s := newSite(t, t.TempDir())
	variables := s.image + ".vars"
	info, err := s.node.Libvirt.Inspect(t.Context(), "g1")
	check.Must(t, err)
	conn, err := s.domain.DomainGetConnect()
	check.Must(t, err)
	defer conn.Close()
	redefined, err := conn.DomainDefineXML(strings.Replace(info.XML, "</os>",
		`<loader readonly="yes" type="pflash">/code</loader><nvram>`+variables+"</nvram></os>", 1))
	check.Must(t, err)
	defer redefined.Free()
	defer redefined.UndefineFlags(libvirt.DOMAIN_UNDEFINE_KEEP_NVRAM)

	record := durable.Record[map[string]json.RawMessage](s.node.NoteOf("images", uuid))
	note, _, err := record.Load()
	check.Must(t, err)
	note["settings"] = fmt.Appendf(nil, `{"definition":"earlier","firmware":[{"path":%q,"inode":1}]}`, variables)
	check.Must(t, record.Store(note))
	if err := s.start(nil); !errors.Is(err, errEditedToo) || s.booted || s.guest().BootsSpare("h2") {
		t.Errorf("after an edit: got %v and booted = %t, want a refusal", err, s.booted)
	}
	stale := s.guest()
	stale.Spare.CompleteAt = 0
	if err := Start(t.Context(), s.node, stale, func() error { return nil }); err != nil {
		t.Errorf("without a complete replica: got %v, want a boot", err)
	}

	note["settings"] = fmt.Appendf(nil, `{"firmware":[{"path":%q,"inode":1}]}`, variables)
	check.Must(t, record.Store(note))

	if err := s.start(nil); s.booted || !s.guest().BootsSpare("h2") {
		t.Errorf("got %v and booted = %t, want a start on h2", err, s.booted)
	}
}

func TestImageThatOnlyQEMUCanReadLacksNothing(t *testing.T) {
	squash.Run(t, func(share string) {
		image := squash.File(t, share+"/image", qcow2.Header{BackingFile: share + "/gone"}.Bytes())
		if got, err := MissingBacking(t.Context(), image); got != "" || err != nil {
			t.Errorf("got %q and %v, want neither a missing file nor an error", got, err)
		}
	})
}
