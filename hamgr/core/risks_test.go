package core

import (
	"slices"
	"testing"
)

func TestRisksOfEachMode(t *testing.T) {
	for _, code := range Risks {
		fromPauses := code == RiskClock || code == RiskDiskLocks || code == RiskHooks
		if !Buffer.HasRisk(code) || ModeRestart.HasRisk(code) == fromPauses {
			t.Errorf("%s: got %t in buffer mode, and %t in restart mode", code, Buffer.HasRisk(code), ModeRestart.HasRisk(code))
		}
	}
	if known, unknown := CheckRisks(Risks), CheckRisks([]string{RiskClock, "clocks"}); known != nil || unknown == nil {
		t.Errorf("got %v for all risks, and %v for an unknown one", known, unknown)
	}
}

func TestConsentLiftsTheNeedForEncryption(t *testing.T) {
	p := Protection{Order: Order{Encrypted: []string{"vda"}}}
	accepting := p.With(Options{Accept: &[]string{RiskUnencrypted}}).With(Options{})
	if len(p.MustEncrypt()) != 1 || accepting.MustEncrypt() != nil {
		t.Errorf("got %q without consent, and %q with it", p.MustEncrypt(), accepting.MustEncrypt())
	}
}

func TestIsSeparatePool(t *testing.T) {
	s := State{Parts: map[string][]PartRecord{"h1": {
		{Part: Part{Pools: []string{"", "default"}}}, {Part: Part{Pools: []string{"nfs"}, Shared: true}},
		{Part: Part{Pools: []string{"ssd", "vg" + SubstituteSuffix}}},
	}}}
	for name, want := range map[string]bool{"ssd": true, "vg": true, "default": false, "nfs": false, "missing": false} {
		if got := s.IsSeparatePool(name); got != want {
			t.Errorf("%s: got %t, want %t", name, got, want)
		}
	}
}

func TestOnlyACopyOfDisksLeavesANamedPool(t *testing.T) {
	cluster, v := newTimelineCluster(t, Buffer), allUp
	v.Pools = func(host string) []Pool {
		return map[string][]Pool{"h1": {{}, {Name: "vault"}}, "h2": {{}}, "h3": {{}}}[host]
	}
	for name, c := range map[string]struct {
		backup, pool string
		disks        bool
		want         int
	}{
		"without a replica":     {"", "vault", true, 1},
		"the replica has left":  {"h2", "vault", true, 0},
		"only memory is copied": {"", "vault", false, 0},
		"a full disk_dir":       {"", "", true, 0},
	} {
		was := Protection{Order: Order{Pools: map[string]uint64{c.pool: 1}}, Owner: Owner{Primary: "h1", Backup: c.backup}}
		if got := NewPlanner(cluster.State, v).leftPools(was, []PlannedCopy{{Host: "h3", Disks: c.disks}}); len(got) != c.want {
			t.Errorf("%s: got %+v, want %d rules", name, got, c.want)
		}
	}
}

func TestReportOfNetworksChangesNothingElse(t *testing.T) {
	p := Protection{Order: Order{Memory: 1, Disks: true, OwnNetworks: "old"}}
	for _, report := range []Protection{{OwnNetworks: "new", NetworksHost: "h1"}, {Memory: 1, Disks: true}} {
		_, _, err := resized(nil, &p, Command{Protection: &report})
		if err != nil || p.Memory != 1 || !p.Disks || p.OwnNetworks != "new" || p.NetworksHost != "h1" {
			t.Errorf("got %+v (%v) after %+v", p, err, report)
		}
	}
}

func TestCopySharedKeepsOnlyARecordedConsent(t *testing.T) {
	clock, both := []string{RiskClock}, []string{RiskClock, RiskBlockDevice}
	for _, c := range []struct{ recorded, requested, want []string }{{clock, clock, clock}, {both, clock, both}, {both, both, both}} {
		if got := (Order{Accept: c.recorded}).AcceptWithCopyShared(c.requested); !slices.Equal(got, c.want) {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
