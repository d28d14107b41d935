package core

import "testing"

// Every new protection has CopyShared, also one without a disk on a share.
func TestOnlyACopiedShareIsLeftBehind(t *testing.T) {
	share := Part{Kind: StoragePart, Name: "nas", Shared: true, Guests: []string{"g1"}}
	network := Part{Kind: NetworkPart, Name: "br0", Guests: []string{"g1"}}
	for name, c := range map[string]struct {
		part   Part
		copied bool
		disks  string
		want   bool
	}{
		"a copied disk":        {share, true, "vda (NFS)", false},
		"an overlay":           {share, false, "vda (NFS)", true},
		"only a CD-ROM":        {share, true, "", true},
		"a network of a guest": {network, true, "vda (NFS)", true},
	} {
		s := State{Parts: map[string][]PartRecord{"h1": {{Part: c.part}}}}
		var p Protection
		p.Domain, p.Primary, p.CopyShared, p.Shared = "g1", "h1", c.copied, c.disks
		if got := s.needsPart(p, "h3", c.part); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
