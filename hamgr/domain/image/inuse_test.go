package image

import (
	"encoding/binary"
	"os"
	"testing"
)

func TestWhichImagesAreInUse(t *testing.T) {
	h := moveHost(t)
	startGuest(t, h, fileDisk("vda", "/vms/a.raw")+rbdDiskXML("vdb", "a")+
		`<disk type='volume'><source pool='unknown' volume='a'/><target dev='vdc'/></disk>`)
	for name, c := range map[string]struct {
		image string
		want  bool
	}{
		"a file":                  {image: "/vms/a.raw", want: true},
		"another file":            {image: "/vms/b.raw"},
		"a network disk":          {image: cephA, want: true},
		"another network disk":    {image: cephB},
		"a volume without a path": {image: "unknown/a"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := InUse(t.Context(), h, []string{c.image}, "")
			must(t, err)
			if got != c.want {
				t.Errorf("got %v for %s, want %v", got, c.image, c.want)
			}
		})
	}
}

func TestObsoleteDefinitionUsesOnlyItsBackingFiles(t *testing.T) {
	h, dir := moveHost(t), t.TempDir()
	base, overlay := writeImage(t, dir+"/base.raw"), dir+"/overlay.qcow2"
	header := make([]byte, 512) // of a qcow2 file; the name of the backing file follows it
	copy(header, "QFI\xfb\x00\x00\x00\x02")
	binary.BigEndian.PutUint64(header[8:], uint64(len(header)))
	binary.BigEndian.PutUint32(header[16:], uint32(len(base)))
	must(t, os.WriteFile(overlay, append(header, base...), 0o600))
	d := startGuest(t, h, fileDisk("vda", overlay))
	uuid, err := d.GetUUIDString()
	must(t, err)
	wantInUse := func(path, obsolete string, want bool) {
		t.Helper()
		if got, err := InUse(t.Context(), h, []string{path}, obsolete); got != want || err != nil {
			t.Errorf("%s: got %t and %v, want %t", path, got, err, want)
		}
	}

	wantInUse(overlay, uuid, true) // The guest still runs.
	must(t, d.Destroy())
	wantInUse(overlay, "another", true)
	wantInUse(overlay, uuid, false)
	wantInUse(base, uuid, true)
}
