package definition

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

func TestMissingTSCFeatureReturnsUnlessTheUserDisabledIt(t *testing.T) {
	for attribute, test := range map[string]struct {
		value   string
		changes int
	}{"name": {"avx", 1}, "policy": {"disable", 0}} {
		tree := treeOf(t, onKVM)
		tree.UseTSC(2e9)
		tree.FindElement("cpu/feature[@name='invtsc']").CreateAttr(attribute, test.value)
		var got apiv1.Tuning
		_, err := planClock(t.Context(), tree.String(), oneHost, &got, func(string) error { return nil })
		if err != nil || len(got.Changes) != test.changes {
			t.Errorf("another %s: got %+v (%v), want %d changes", attribute, got.Changes, err, test.changes)
		}
	}
}

func TestInvalidDefinitionGetsNoClock(t *testing.T) {
	for _, text := range []string{"<domain", "<domain><vcpu>many</vcpu></domain>"} {
		if _, err := planClock(t.Context(), text, oneHost, &apiv1.Tuning{}, nil); err == nil {
			t.Errorf("%s: got no error, want one", text)
		}
	}
}

func TestHostThatScalesItsTSCIsNotBlamed(t *testing.T) {
	hosts := map[string]apiv1.TSC{"h1": {Hz: 2e9}, "h2": {Hz: 3e9}, "h3": {Hz: 4e9, Scaling: true}}
	if hz, why := sharedFrequency(hosts, 0); hz != 0 || strings.Contains(why, "h3") {
		t.Errorf("got %d Hz and %q, want only h1 and h2 named", hz, why)
	}
	hosts["h2"] = apiv1.TSC{}
	if _, why := sharedFrequency(hosts, 0); why != "h2 has no invariant TSC" {
		t.Errorf("got %q, want only h2 named", why)
	}
}

func TestClockIsPlannedOnlyWhenTuningInACluster(t *testing.T) {
	b := newRestoreBed(t)
	must(t, b.host.Define(t.Context(), b.from.XML))
	for name, test := range map[string]struct {
		mode  TuneMode
		hosts HostTSCs
		want  string
	}{
		"a preview":  {TunePreview, oneHost, "the guest is emulated"},
		"an undo":    {TuneUndo, oneHost, ""},
		"no cluster": {TunePreview, nil, ""},
	} {
		got, _, err := TuneInCluster(t.Context(), b.host, b.from.Name, test.mode, nil, test.hosts)
		if err != nil || got.SlowTimers != test.want || got.Waits {
			t.Errorf("%s: got %+v (%v), want the reason %q and nothing pending", name, got, err, test.want)
		}
	}
}
