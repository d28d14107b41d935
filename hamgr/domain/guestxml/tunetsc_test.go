package guestxml

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

const withHostModel = `<domain type="kvm"><vcpu>4</vcpu><cpu mode="host-model"/><clock offset="utc"/></domain>`

func withTSC(text string) Tree {
	tree := Tree{parseElement(text)}
	tree.UseTSC(2e9)
	return tree
}

func TestTSCObstacles(t *testing.T) {
	for _, c := range []struct {
		from, to, want string
		steady         bool
	}{
		{"", "", "", true},
		{"kvm", "qemu", "emulated", false},
		{"<vcpu>", "<features><hyperv/></features><vcpu>", "Windows", false},
		{"<metadata>", `<metadata><os id="http://freebsd.org/freebsd/14.0"/>`, "only Linux", false},
		{"host-model", "custom", "no CPU model", true},
		{`host-model">`, `custom"><model>EPYC</model>`, "", true},
		{"require", "disable", "own settings", false},
		{`2000000000"/>`, `3000000000"/>`, "own settings", true},
		{">4<", ">5<", "sockets", false},
		{`4</vcpu><cpu mode="host-model">`, `8</vcpu><cpu mode="host-model"><topology sockets="1" cores="8"/>`, "", true},
	} {
		d, err := edited(t, withTSC(withHostModel), c.from, c.to).Domain()
		must(t, err)
		got := TSCObstacle(d)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) || OffersSteadyClock(d) != c.steady {
			t.Errorf("got the obstacle %q and steady = %v, want %+v", got, OffersSteadyClock(d), c)
		}
	}
}

func TestTSCIsDroppedOnAHostThatDoesNotOfferIt(t *testing.T) {
	for host, want := range map[apiv1.TSC]uint64{{Hz: 2e9 + 1000}: 2e9, {Hz: 3e9, Scaling: true}: 2e9, {Hz: 3e9}: 0, {}: 0} {
		tree := withTSC(withHostModel)
		tree.UseCPU(`<cpu><model>EPYC</model></cpu>`)
		repairs := tree.RepairTSC(host)
		d, err := tree.Domain()
		must(t, err)
		if TSCFrequency(d) != want || HasInvariantTSC(d) != (want > 0) || hasFeature(d, "tsc_adjust") != (want > 0) {
			t.Errorf("%v: got %s, want %d Hz", host, tree, want)
		}
		if (len(repairs) == 0) != (want == 2e9) || len(tree.RepairTSC(host)) > 0 {
			t.Errorf("%v: got the repairs %q, want at most one, and only on a host that does not fit", host, whats(repairs))
		}
		for _, c := range repairs {
			if c.Code != apiv1.ChangeRepair || !strings.Contains(c.Was, "2000000000") {
				t.Errorf("%v: got %+v, want a repair of the old frequency", host, c)
			}
		}
		wantUndone(t, tree.String(), withHostModel)
	}

	emulated := withTSC(`<domain type="qemu"><cpu/></domain>`)
	if got := emulated.RepairTSC(apiv1.TSC{Hz: 2e9}); len(got) != 1 || strings.Contains(emulated.String(), "tsc") {
		t.Errorf("got %s after the repairs %q, want an emulated guest without a TSC", emulated, whats(got))
	}
}

func TestUsersTSCSettingsAreKept(t *testing.T) {
	own := strings.Replace(withHostModel, `model"/>`, `model"><feature policy="require" name="invtsc"/></cpu>`, 1)
	tree := withTSC(own)
	if got := tree.FindElements("cpu/feature"); len(got) != 2 {
		t.Errorf("got %s, want each feature once", tree)
	}
	wantUndone(t, edited(t, tree, "<code>clock</code>", "").String(), own) // An older release drops the code.

	tree.FindElement(tscTimer).CreateAttr("frequency", "3000000000")
	repairs := tree.RepairTSC(apiv1.TSC{})
	back, _, kept, err := UntunedXML(tree.String())
	if err != nil || len(repairs) > 0 || len(kept) != 1 || !strings.Contains(back, "3000000000") {
		t.Errorf("got %s (%v) after the repairs %q and an undo, want the user's frequency", back, err, whats(repairs))
	}
}
