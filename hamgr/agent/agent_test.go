package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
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
		if err := a.awaitSettled(t.Context(), "g1", 7); err != nil {
			t.Errorf("without a job: got %v, want no error", err)
		}
		a.adoptLeftovers(core.State{Ended: map[string]core.Ended{"g2": {Primary: "h1"}}})
		if err := a.awaitSettled(t.Context(), "g2", 7); err == nil {
			t.Error("got no error while an earlier process may have left a copy, want one")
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
