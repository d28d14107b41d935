package core

import (
	"slices"
	"testing"
)

func TestSharedDisksKeepTheirStoredFormat(t *testing.T) {
	for stored, want := range map[string][]SharedDisk{
		"":                             nil,
		"vda (NFS)":                    {{"vda", "NFS"}},
		"vda (/a, b (old)), vdb (SMB)": {{"vda", "/a, b (old)"}, {"vdb", "SMB"}},
	} {
		if got := ParseSharedDisks(stored); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", stored, got, want)
		}
		var entries []string
		for _, disk := range want {
			entries = append(entries, disk.String())
		}
		wantEqual(t, "the list", JoinSharedDisks(entries), stored)
	}
}

func FuzzParseSharedDisks(f *testing.F) {
	f.Add("NFS), vdb (SMB)")
	f.Add("), vdb (")
	f.Add("")
	f.Fuzz(func(t *testing.T, rest string) {
		ParseSharedDisks(rest)
		wantEqual(t, "the first disk", ParseSharedDisks("vda (" + rest)[0].Target, "vda")
	})
}
