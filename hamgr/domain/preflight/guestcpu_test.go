package preflight

import (
	"slices"
	"testing"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/test/check"
)

func TestTopoextNeedsThePhysicalFeature(t *testing.T) {
	guest := libvirtxml.DomainCPU{Features: []libvirtxml.DomainCPUFeature{{Policy: "require", Name: "topoext"}}}
	for feature, want := range map[string]string{"topoext": "disable", "vmx": "require"} {
		host := &libvirtxml.CapsHostCPU{FeatureFlags: []libvirtxml.CapsHostCPUFeatureFlag{{Name: feature}}}
		if got := comparableCPU(guest, host).Features[0].Policy; got != want {
			t.Errorf("host with %s: got the policy %s, want %s", feature, got, want)
		}
	}
}

func TestDisableMentioned(t *testing.T) {
	const message = "Host CPU does not provide required features: avx2, sse4.1"
	features := []libvirtxml.DomainCPUFeature{{Name: "avx"}, {Name: "avx2"}, {Name: "sse4.1"}}
	want := []libvirtxml.DomainCPUFeature{
		{Name: "avx"}, {Name: "avx2", Policy: "disable"}, {Name: "sse4.1", Policy: "disable"},
	}
	if !disableMentioned(features, message) || !slices.Equal(features, want) {
		t.Errorf("got %v, want %v", features, want)
	}
	if disableMentioned(features, message) {
		t.Error("the same message changed the features again")
	}
}

func TestBootsWithAnyCPU(t *testing.T) {
	const named = "<cpu mode='custom' check='full'><model>EPYC</model></cpu>"
	domain := func(cpu string) string { return "<domain type='kvm'><name>g1</name>" + cpu + "</domain>" }
	for _, tc := range []struct {
		configured, version string
		want                bool
	}{
		{"<cpu mode='host-model'/>", "", true},
		{"<cpu mode='host-model'/>", "11.1.4", false},
		{"<cpu mode='custom'><model>EPYC</model></cpu>", "", false},
	} {
		text, err := virt.PortableXML(domain(tc.configured), domain(named))
		check.Must(t, err)
		if got := bootsWithAnyCPU(Needs{XML: text, QEMUVersion: tc.version}); got != tc.want {
			t.Errorf("%s with the QEMU version %q: got %t, want %t", tc.configured, tc.version, got, tc.want)
		}
	}
}
