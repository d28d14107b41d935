package agent

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestDivergedDefinitionOutlivesProtection(t *testing.T) {
	p := core.Protection{
		Order:   core.Order{Domain: "g1", UUID: "u"},
		Owner:   core.Owner{Primary: "h2", Phase: core.Solo, Generation: 4},
		Remarks: core.Remarks{Diverged: []string{"h1"}},
	}
	s := core.State{Protections: map[string]core.Protection{"g1": p}}
	check.Must(t, core.Apply(&s, 1, core.Command{Kind: core.Unprotect, Domain: "g1"}))
	for host, want := range map[string]protocol.Definition{"h1": protocol.LeaveIt, "h3": protocol.AskOwner} {
		if got, _ := protocol.DefinitionOf(host, "u", true, s); got != want {
			t.Errorf("%s: got %v, want %v", host, got, want)
		}
	}
}

// releasedHost returns h1, which has recorded the release of a guest.
func releasedHost(t *testing.T, c *clustertest.Stub, uuid string) *node.Node {
	releases := node.NewReleases(t.TempDir())
	releases.MarkComplete()
	check.Must(t, releases.Add(uuid))
	return node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), Releases: releases,
	}, c)
}

func protectedOn(primary, uuid string, diverged ...string) core.State {
	p := core.Protection{Order: core.Order{Domain: "released", UUID: uuid, Disks: true}}
	p.Primary, p.Backup, p.Phase, p.Diverged = primary, "h3", core.Protected, diverged
	return core.State{Index: 1, Protections: map[string]core.Protection{p.Domain: p}}
}

// The UEFI variables and the TPM state are deleted with a definition, and the copy cannot be started without it.
func TestDefinitionOfAReleasedGuestStays(t *testing.T) {
	const name, uuid = "released", "0b1f3c52-6f0e-4d0a-9a55-3c1d7f2e8b41"
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer host.Close()
	host.Images.Own = t.TempDir()
	check.Must(t, host.Define(t.Context(), "<domain type='test'><name>"+name+"</name><uuid>"+uuid+
		"</uuid><memory>65536</memory><os><type>hvm</type></os></domain>"))
	check.Must(t, definition.Record(t.Context(), host, name))
	path := filepath.Join(host.Images.Own, "definitions", uuid)
	note, err := os.ReadFile(path)
	check.Must(t, err)
	check.Must(t, os.WriteFile(path, bytes.Replace(note, []byte("false"), []byte("true"), 1), 0o600)) // made by hamgr

	unaware := protectedOn("h2", uuid)
	cluster := &clustertest.Stub{Current: unaware}
	a := New(releasedHost(t, cluster, uuid))
	a.node.Libvirt = host
	tidy := func(when string, want bool) {
		t.Helper()
		if gone, err := a.local.RemoveStaleDefinition(t.Context(), unaware, name, uuid); err != nil || gone != want {
			t.Fatalf("%s: got removed %v, %v, want %v", when, gone, err, want)
		}
	}
	tidy("before the report", false)
	cluster.Current = protectedOn("h2", uuid, "h1")
	check.Must(t, a.node.Releases.Remove(uuid))
	tidy("right after the report", false)
	cluster.Current = unaware
	tidy("without a release", true)
}

// An isolated host sees nothing to report, although its state may be outdated.
func TestIsolatedHostRemembersARelease(t *testing.T) {
	var s core.State
	for _, leased := range []bool{false, true} {
		n := releasedHost(t, &clustertest.Stub{Current: s}, "u")
		if leased {
			n.Lease = func(core.State) time.Time { return time.Now().Add(time.Hour) }
		}
		check.Must(t, (&timelines{node: n}).report(t.Context(), s, "u"))
		if got := n.Releases.Pending("u"); got == leased {
			t.Errorf("with a lease %v: got pending %v, want %v", leased, got, !leased)
		}
	}
}

// A guest that libvirt does not know runs nowhere on this host, but one that libvirt cannot be asked about may.
func TestOnlyAnAnswerOfLibvirtShowsThatAGuestDoesNotRun(t *testing.T) {
	for name, c := range map[string]struct{ defined, fails bool }{
		"off":           {defined: true},
		"undefined":     {},
		"libvirt fails": {fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			b, s := newBench(t), protectedOn("h1", oldUUID)
			p := s.Protections["released"]
			b.must(b.a.node.Changes.Copied(p))
			lines := &timelines{node: b.a.node, libvirt: b.a.node.Libvirt}
			if c.defined {
				b.ranHere(p.Domain)
			}
			if c.fails {
				lines.libvirt = failingLibvirt(t)
			}

			if _, err := lines.runningWithoutHamgr(t.Context(), s); (err != nil) != c.fails {
				t.Errorf("got the error %v from the search, want one: %v", err, c.fails)
			}
			if err := lines.stop(t.Context(), p.Domain, p); (err != nil) != c.fails {
				t.Errorf("got the error %v from the stop, want one: %v", err, c.fails)
			}
		})
	}
}
