package image

import (
	"slices"
	"testing"
)

func TestDetachedNodes(t *testing.T) {
	const (
		vda = `<disk type='file'><source file='/a' index='1'/><backingStore/></disk>`
		vdb = `<disk type='file'><source file='/b' index='2'/>` +
			`<backingStore type='file' index='3'><source file='/base'/><backingStore/></backingStore></disk>`
		vdc = `<disk type='file'><source file='/c' index='5'/></disk>`
	)
	before := domainFromXML(t, "<devices>"+vda+vdb+"</devices>")
	for _, c := range []struct {
		name, now, top string
		want           []string
	}{
		{"nothing changed", vda + vdb, "libvirt-2-format", nil},
		{"a disk was attached", vda + vdb + vdc, "libvirt-2-format", nil},
		{"a disk with a backing file was replaced", vda + vdc, "libvirt-2-format", []string{"2", "3"}},
		{"a disk with an overlay was detached", vda, "libvirt-4-format", []string{"4", "2", "3"}},
	} {
		var want []string
		for _, n := range c.want {
			want = append(want, "libvirt-"+n+"-format", "libvirt-"+n+"-slice-sto", "libvirt-"+n+"-storage")
		}
		now := domainFromXML(t, "<devices>"+c.now+"</devices>")
		got := detachedNodes(before, now, []Disk{{Node: "libvirt-1-format"}, {Node: c.top}})
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", c.name, got, want)
		}
	}
}
