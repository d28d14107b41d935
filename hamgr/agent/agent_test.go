package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

type noCluster struct{}

func (noCluster) State() core.State                           { return core.State{} }
func (noCluster) Watch() (<-chan struct{}, func())            { return nil, func() {} }
func (noCluster) Propose(context.Context, core.Command) error { return nil }

// TestSettled: a host answers for a guest once it knows that an earlier protection is over and nothing
// of its part in that is left; not before, and not never.
func TestSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, noCluster{}))
		a.told.Index = 7
		a.guests["g1"] = primary.New(a.node, a.told, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}}, false) // never over
		began := time.Now()
		if err := a.awaitSettled(t.Context(), "g1", 7); err == nil || time.Since(began) != settleTimeout {
			t.Errorf("with a job under way: %v after %v", err, time.Since(began))
		}
		a.told.Protections = map[string]core.Protection{"g1": {Order: core.Order{Memory: 128 << 30}}}
		if got := a.settleLimit("g1"); got < time.Minute {
			t.Errorf("got a limit of %v for freeing 128 GiB, want at least a minute", got)
		}
		delete(a.guests, "g1")
		a.settling["g1"] = true
		time.AfterFunc(time.Second, func() {
			a.mu.Lock()
			defer a.mu.Unlock()
			delete(a.settling, "g1")
		})
		if err := a.awaitSettled(t.Context(), "g1", 7); err != nil {
			t.Errorf("a copy that an earlier process left is settled: %v", err)
		}
		if err := a.awaitSettled(t.Context(), "g1", 8); err == nil {
			t.Error("it has not heard of the end")
		}
	})
}

// TestAtCheckpoint: a protected guest runs, although libvirt takes it for paused at each checkpoint.
func TestAtCheckpoint(t *testing.T) {
	a := New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler)}, noCluster{}))
	a.newJob(a.told, core.Protection{Order: core.Order{Domain: "g1"}, Owner: core.Owner{Primary: "h1"}}, false)
	for _, c := range []struct {
		i    virt.Info
		want bool
	}{
		{virt.Info{Name: "g1", State: "paused"}, true},
		{virt.Info{Name: "g1", State: "paused", Reason: "by user"}, false},
		{virt.Info{Name: "g1", State: "shut off"}, false},
		{virt.Info{Name: "g2", State: "paused"}, false},
	} {
		if a.atCheckpoint(c.i) != c.want {
			t.Errorf("%s, %s %s: %v", c.i.Name, c.i.State, c.i.Reason, !c.want)
		}
	}
}

// TestACopyDoesNotWait: what may be a second copy of another host's guest is looked at, again and again, also
// while the QEMU of a guest of this host does not answer.
func TestACopyDoesNotWait(t *testing.T) {
	a := New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil))}, noCluster{}))
	a.ctx = t.Context()
	s := core.State{Protections: map[string]core.Protection{"there": {Owner: core.Owner{Primary: "h2"}}}, Ended: map[string]core.Ended{"there": {}, "over": {}}}
	for _, name := range []string{"a", "b", "c", "d"} {
		s.Protections[name] = core.Protection{Owner: core.Owner{Primary: "h1"}}
	}
	answer, looks := make(chan struct{}), 0
	var asked atomic.Int32
	care := func(name string) error {
		if name == "there" {
			looks++
			return nil
		}
		asked.Add(1)
		check.Receive(t, answer, "the test's answer")
		return nil
	}
	for range 3 {
		if err := a.othersFirst(s, care); err != nil {
			t.Fatal(err)
		}
	}
	close(answer)
	a.work.Wait()
	if looks != 3 || asked.Load() != 5 {
		t.Errorf("%d looks at the copy; %d guests of this host were asked about", looks, asked.Load())
	}
}

// TestRoomBeforeTheFirstReplica: the directory for disks is not there yet, and its file system is.
func TestRoomBeforeTheFirstReplica(t *testing.T) {
	a := New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: filepath.Join(t.TempDir(), "hamgr", "disks"), Log: slog.New(slog.DiscardHandler)}, noCluster{}))
	if r := a.Room(); r.MemoryFree == 0 || r.MemoryTotal <= r.MemoryFree || r.DiskTotal == 0 || r.DiskTotal < r.DiskFree {
		t.Errorf("%+v", r)
	}
}

// bench is a host with libvirt's own test driver, which has no QEMU.
type bench struct {
	*testing.T
	a    *Agent
	away bool // the host that has the guest
}

func newBench(t *testing.T) *bench {
	h, err := virt.Open(t.Context(), "test:///default")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	h.Images.Own = t.TempDir()
	b := &bench{T: t}
	t.Cleanup(b.clear)
	b.a = New(node.New(node.Config{Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(io.Discard, nil)), Host: func(core.Node) hosts.Host { return hosts.Local(owner{b: b}) }}, noCluster{}))
	b.a.node.Libvirt, b.a.ctx = h, t.Context()
	return b
}

// owner is the host that has the guest, where it was deleted.
type owner struct {
	b *bench
}

func (o owner) Definition(context.Context, string) (string, error) {
	if o.b.away {
		return "", errors.New("no route to host")
	}
	return "", virt.ErrNoDomain
}

// clear leaves the driver as it was: all connections share its guests, and libvirt ends one with its last event, which may be after Close.
func (b *bench) clear() {
	c, err := libvirt.NewConnect("test:///default")
	b.must(err)
	defer c.Close()
	all, err := c.ListAllDomains(0)
	b.must(err)
	for _, d := range all {
		if name, err := d.GetName(); err != nil || name == "test" { // the driver's own
			continue
		}
		if runs, _ := d.IsActive(); runs {
			b.must(d.Destroy())
		}
		b.must(d.Undefine())
	}
}

func (b *bench) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

const (
	oldUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a01"
	newUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a02"
)

// ranHere defines a guest that was protected while it ran here.
func (b *bench) ranHere(name string) {
	b.Helper()
	h, ctx := b.a.node.Libvirt, b.Context()
	b.must(h.Define(ctx, fmt.Sprintf(`<domain type="test"><name>%s</name><uuid>%s</uuid><memory>65536</memory><os><type arch="x86_64">hvm</type></os></domain>`, name, oldUUID)))
	b.must(definition.StartDefined(ctx, h, name, ""))
	b.must(definition.Record(ctx, h, name))
	b.must(h.Destroy(ctx, name))
}

// TestFormerGuest: what hamgr has left here of a guest that is elsewhere does not keep another one from coming. What its user may need stays, and
// the refusal names the command that helps.
func TestFormerGuest(t *testing.T) {
	elsewhere := core.Ended{UUID: oldUUID, Primary: "h2"}
	for _, c := range []struct {
		what    string
		ended   core.Ended
		prepare func(b *bench)
		guest   apiv1.GuestNeeds
		refused string // a part of the refusal; empty: the other guest can come
	}{
		{"it has gone on", elsewhere, func(*bench) {}, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, ""},
		{"it has got another name", elsewhere, func(*bench) {}, apiv1.GuestNeeds{Domain: "web2", UUID: oldUUID}, ""},
		{"its host is away", elsewhere, func(b *bench) { b.away = true }, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, "h2: no route to host"},
		{"it has stayed", core.Ended{UUID: oldUUID, Primary: "h1"}, func(*bench) {}, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, "virsh undefine --nvram " + oldUUID + " on h1"},
		{"it was lost", core.Ended{UUID: oldUUID, Primary: "h2", Lost: true}, func(*bench) {}, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, "virsh undefine"},
		{"nobody knows of it", core.Ended{}, func(*bench) {}, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, "virsh undefine"},
		{"an older hamgr has left it", elsewhere, func(b *bench) { b.must(definition.Forget(b.a.node.Libvirt, oldUUID)) }, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, "virsh undefine"},
		{"and it has got another name", elsewhere, func(b *bench) { b.must(definition.Forget(b.a.node.Libvirt, oldUUID)) }, apiv1.GuestNeeds{Domain: "web2", UUID: oldUUID}, "has web2 under another name, web1"},
		{"its user has started it here", elsewhere, func(b *bench) { b.must(definition.StartDefined(b.Context(), b.a.node.Libvirt, "web1", "")) }, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, "that domain is running"},
		{"its user starts it with the host", elsewhere, func(b *bench) {
			if err := b.a.node.Libvirt.SetAutostart(b.Context(), "web1", true); err != nil {
				b.Log(err)
			}
		}, apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, "virsh undefine"},
	} {
		t.Run(c.what, func(t *testing.T) {
			b := newBench(t)
			b.ranHere("web1")
			b.a.told = core.State{Index: 7, Nodes: map[string]core.Node{"h2": {Name: "h2"}}, Ended: map[string]core.Ended{"web1": c.ended}}
			c.prepare(b)
			before := b.definitions()
			_, asked := b.a.checkName(t.Context(), c.guest)
			if after := b.definitions(); after != before {
				t.Errorf("the check has changed %s to %s", before, after)
			}

			// The name is freed when the guest is protected, and this host is its backup host.
			b.a.told.Protections = map[string]core.Protection{c.guest.Domain: {
				Order: core.Order{UUID: c.guest.UUID}, Owner: core.Owner{Primary: "h2", Backup: "h1", Phase: core.Syncing},
			}}
			for _, err := range []error{asked, b.a.FreeName(t.Context(), c.guest.Domain, c.guest.UUID, "")} {
				if (err == nil) != (c.refused == "") || err != nil && !strings.Contains(err.Error(), c.refused) {
					t.Errorf("%v, want %q", err, c.refused)
				}
			}
			all, err := b.a.node.Libvirt.List(t.Context())
			b.must(err)
			if _, left := all["web1"]; left != (c.refused != "") {
				t.Errorf("%+v", all)
			}
		})
	}
}

// TestUsedSince: what somebody has started here after the protection is theirs, also when it is off again.
func TestUsedSince(t *testing.T) {
	b := newBench(t)
	b.ranHere("web1")
	b.a.told.Index = 7
	s := core.State{Nodes: map[string]core.Node{"h2": {Name: "h2"}}, Ended: map[string]core.Ended{"web1": {UUID: oldUUID, Primary: "h2"}}}
	look := func() bool {
		here, err := b.a.node.Libvirt.List(t.Context())
		b.must(err)
		b.a.reconcileDefinitions(s, here)
		b.a.work.Wait()
		_, there := here["web1"]
		return there
	}
	b.must(definition.StartDefined(t.Context(), b.a.node.Libvirt, "web1", ""))
	look()
	b.must(b.a.node.Libvirt.Destroy(t.Context(), "web1"))
	if look(); !look() {
		t.Error("the definition of a guest that ran here since is gone")
	}
}

// TestDefinedOnce: when a protection ends, the guest's definition stays where it is, and goes elsewhere.
func TestDefinedOnce(t *testing.T) {
	for _, owner := range []string{"h1", "h2"} {
		b := newBench(t)
		b.ranHere("web1")
		b.a.told.Index = 7
		here, err := b.a.node.Libvirt.List(t.Context())
		b.must(err)
		s := core.State{Nodes: map[string]core.Node{"h2": {Name: "h2"}}, Ended: map[string]core.Ended{"web1": {UUID: oldUUID, Primary: owner}}}
		b.a.reconcileDefinitions(s, here)
		b.a.work.Wait()
		here, err = b.a.node.Libvirt.List(t.Context())
		b.must(err)
		if _, stays := here["web1"]; stays != (owner == "h1") {
			t.Errorf("the guest is on %s, and h1 has %+v", owner, here)
		}
		if left := definition.Recorded(b.a.node.Libvirt); len(left) > 0 {
			t.Errorf("the guest is on %s, and notes are left on h1: %q", owner, left)
		}
	}
}
