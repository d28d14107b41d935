package image

import (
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
