package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestBlockersSayWhatIsWrong(t *testing.T) {
	for name, c := range map[string]struct {
		guest apiv1.GuestNeeds
		code  finding.Code
		text  string
	}{
		"a namesake":       {apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}, finding.NameInUse, "another domain named web1"},
		"a check fails":    {apiv1.GuestNeeds{Domain: "web2", UUID: newUUID}, finding.CheckFailed, ""},
		"it runs here too": {apiv1.GuestNeeds{Domain: "test", UUID: testDriverUUID}, finding.NameInUse, "already running"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			close(b.a.ready)
			b.a.told.Index = 7
			b.ranHere("web1")

			found, err := b.a.Assess(t.Context(), c.guest)
			if err != nil || len(found) != 1 || found[0].Code != c.code || !strings.Contains(found.String(), c.text) {
				t.Fatalf("got %+v (%v), want %s: %s", found, err, c.code, c.text)
			}
		})
	}
}

// testDriverUUID belongs to the domain that libvirt's test driver always runs.
const testDriverUUID = "6695eb01-f6a4-8304-79aa-97f2502e193f"

func TestBlockersKeepTheirCodes(t *testing.T) {
	typed := finding.List{finding.Block(finding.HugePages, "it has none"), finding.Block(finding.DiskSpace, "it is full")}
	for _, c := range []struct {
		err  error
		want finding.List
	}{
		{nil, nil},
		{typed.Err(), typed},
		{errors.New("no answer"), finding.List{finding.Block(finding.Memory, "no answer")}},
	} {
		if got := asBlockers(finding.Memory, c.err); !slices.Equal(got, c.want) {
			t.Errorf("%v: got %+v, want %+v", c.err, got, c.want)
		}
	}
}

func TestReplicaDoesNotCompeteWithItselfForMemory(t *testing.T) {
	b := newBench(t)
	for want, changes := range map[bool][]func(*core.Protection){
		true: {func(*core.Protection) {}},
		false: {
			func(p *core.Protection) { p.Backup = "h3" }, func(p *core.Protection) { p.Phase = core.Syncing },
			func(p *core.Protection) { p.Mode = core.ModeRestart }, func(p *core.Protection) { p.UUID = newUUID },
		},
	} {
		for _, change := range changes {
			p := protectedOn("h2", oldUUID).Protections["released"]
			p.Backup = "h1"
			change(&p)
			b.a.told = core.State{Protections: map[string]core.Protection{p.Domain: p}}
			if got := b.a.holdsMemoryOf(apiv1.GuestNeeds{Domain: p.Domain, UUID: oldUUID}); got != want {
				t.Errorf("got %v for %+v", got, p)
			}
		}
	}
}

func TestUnreportedReleaseRefusesReplica(t *testing.T) {
	dir := t.TempDir()
	check.Must(t, node.RecordRelease(dir, "u"))
	config := node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: dir, Releases: node.NewReleases(dir), Log: slog.New(slog.DiscardHandler),
	}
	check.Must(t, config.Releases.Load())
	a := New(node.New(config, noCluster{}))
	close(a.ready)
	found, err := a.Assess(t.Context(), apiv1.GuestNeeds{Domain: "g1", UUID: "u"})
	if found.Err() == nil || !strings.Contains(found.String(), "outside the cluster's control") {
		t.Errorf("got %v (%v), want a blocker that names the release", found, err)
	}
}

func TestHostThatHasNotStartedAssessesNothing(t *testing.T) {
	a := newAgent(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := a.Assess(ctx, apiv1.GuestNeeds{})
	if want := a.notStarted().Error(); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestWrappedBlockerKeepsItsExplanation(t *testing.T) {
	err := fmt.Errorf("a trial copy: %w", finding.List{finding.Block(finding.HugePages, "it has none")}.Err())
	want := finding.List{finding.Block(finding.Memory, "%v", err)}
	if got := asBlockers(finding.Memory, err); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestOnlyACompleteReplicaNeedsNoMemory(t *testing.T) {
	b := newBench(t)
	p := protectedOn("h2", oldUUID).Protections["released"]
	guest := apiv1.GuestNeeds{Domain: p.Domain, UUID: oldUUID, MemoryBytes: 1 << 50}
	for backup, fits := range map[string]bool{"h1": true, "h3": false} {
		p.Backup = backup
		b.a.told = core.State{Protections: map[string]core.Protection{p.Domain: p}}
		if err := b.a.checkMemory(t.Context(), guest); (err == nil) != fits {
			t.Errorf("with the replica on %s: got %v, want it to fit: %t", backup, err, fits)
		}
	}
}

// candidate returns a started host that meets every requirement of a guest, apart from those in found.
func candidate(t *testing.T, found ...finding.Finding) *bench {
	b := newBench(t)
	close(b.a.ready)
	b.a.node.MemoryDir, b.a.node.DiskDir = t.TempDir(), t.TempDir()
	b.a.checkHost = func(context.Context, *virt.Host, apiv1.Needs) (finding.List, error) { return found, nil }
	b.a.tryGuest = func(context.Context, apiv1.GuestNeeds) error { return errors.New("QEMU has exited") }
	return b
}

func TestFirstBlockerOfAGuest(t *testing.T) {
	const tooMuch = 1 << 55
	type guest = apiv1.GuestNeeds
	hugeXML := guestXML("web1", newUUID, tooMuch>>10, "")
	withoutDiskDir := func(b *bench) {
		b.a.node.DiskDir = filepath.Join(b.a.node.DiskDir, "file")
		b.must(os.WriteFile(b.a.node.DiskDir, nil, 0o600))
	}
	for name, c := range map[string]struct {
		found   finding.List
		change  func(*guest)
		prepare func(*bench)
		want    finding.Code // empty if the host can take the guest
	}{
		"nothing":             {},
		"a missing feature":   {found: finding.List{finding.Block(finding.KVMMissing, "no KVM")}, want: finding.KVMMissing},
		"only a stale UUID":   {found: finding.List{finding.Block(finding.UUIDInUse, "it is in use")}},
		"memory of a replica": {change: func(g *guest) { g.MemoryBytes = tooMuch }, want: finding.Memory},
		"memory for a boot":   {change: func(g *guest) { g.Boot, g.XML = true, hugeXML }, want: finding.Memory},
		"no boot is planned":  {change: func(g *guest) { g.XML = hugeXML }},
		"an unreadable guest": {change: func(g *guest) { g.Boot, g.XML = true, "<" }, want: finding.CheckFailed},
		"an older QEMU":       {change: func(g *guest) { g.QEMUVersion = "0.0.1" }, want: finding.QEMUVersion},
		"a boot on any QEMU":  {change: func(g *guest) { g.Boot, g.QEMUVersion = true, "0.0.1" }},
		"large disks": {
			change: func(g *guest) { g.Disks = []apiv1.Disk{{Target: "vda", Allocated: tooMuch}} }, want: finding.DiskSpace,
		},
		"an unusable disk_dir": {
			change: func(g *guest) { g.Disks = []apiv1.Disk{{Target: "vda"}} }, prepare: withoutDiskDir,
			want: finding.CheckFailed,
		},
		"a failed trial": {change: func(g *guest) { g.Try = true }, want: finding.TrialFailed},
		"no trial beside a stale definition": {change: func(g *guest) { g.Try = true }, prepare: func(b *bench) {
			b.ranHere("web1")
			b.a.told = endedElsewhere()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b, g := candidate(t, c.found...), guest{Domain: "web1", UUID: newUUID}
			g.XML = guestXML("web1", newUUID, 1024, "")
			if c.change != nil {
				c.change(&g)
			}
			if c.prepare != nil {
				c.prepare(b)
			}

			found, err := b.a.Assess(t.Context(), g)
			check.Must(t, err)
			var got finding.Code
			if len(found) > 0 {
				got = found[0].Code
			}
			if got != c.want {
				t.Errorf("got %+v, want the first code %q", found, c.want)
			}
		})
	}
}

func TestSuitableHostReportsItsDifferences(t *testing.T) {
	g := apiv1.GuestNeeds{Domain: "web1", UUID: newUUID}
	g.XML, g.Host, g.Around = guestXML("web1", newUUID, 1024, ""), "h2", map[string]string{"filter x": "1"}
	got, err := candidate(t).a.Assess(t.Context(), g)
	if want := []string{"lacks the filter x of h2"}; !slices.Equal(got.Texts(), want) || got.Err() != nil || err != nil {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
}

func TestFailedComparisonIsNoApproval(t *testing.T) {
	b := candidate(t)
	g := apiv1.GuestNeeds{Domain: "web1", UUID: oldUUID}
	g.XML, g.Around = guestXML("web1", oldUUID, 1024, ""), map[string]string{"filter x": "1"}
	g.Try = true
	b.a.tryGuest = func(context.Context, apiv1.GuestNeeds) error { // libvirt stops after the last check.
		b.a.node.Libvirt = failingLibvirt(t)
		return nil
	}
	if found, err := b.a.Assess(t.Context(), g); err == nil {
		t.Errorf("got %+v, want an error", found)
	}
}
