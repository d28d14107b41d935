package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/finding"
	"github.com/hamgr/hamgr/test/check"
)

func TestAllFormsOfAnAssessmentAgree(t *testing.T) {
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
			_, differs := b.a.Differences(t.Context(), c.guest)
			for _, err := range []error{b.a.CanTake(t.Context(), c.guest), differs} {
				if err == nil || apiv1.AsError(err).Code != apiv1.CodeRefused || err.Error() != found.String() {
					t.Errorf("got %v, want the refusal %q", err, found)
				}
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
	err := a.CanTake(t.Context(), apiv1.GuestNeeds{Domain: "g1", UUID: "u"})
	if err == nil || !strings.Contains(err.Error(), "outside the cluster's control") {
		t.Errorf("got %v, want a refusal that names the release", err)
	}
}

func TestHostThatHasNotStartedAssessesNothing(t *testing.T) {
	a := newAgent(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, assessed := a.Assess(ctx, apiv1.GuestNeeds{})
	_, differs := a.Differences(ctx, apiv1.GuestNeeds{})
	for _, err := range []error{assessed, differs, a.CanTake(ctx, apiv1.GuestNeeds{})} {
		if want := a.notStarted().Error(); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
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
