package image

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/check"
)

func TestStalledCDIsFoundBeforeQEMUExaminesIt(t *testing.T) {
	d, err := guestxml.Parse(`<domain><name>g1</name><devices>
		<disk type='network'><source protocol='rbd' name='vms/a'/><target dev='vda'/></disk>
		<disk type='file'><source file='/missing/b'/><target dev='vdb'/></disk>
		<disk type='file' device='cdrom'><source file='/missing/cd'/><target dev='hda'/></disk>
	</devices></domain>`)
	check.Must(t, err)
	check.Must(t, CheckResponding(t.Context(), nil, d))

	synctest.Test(t, func(t *testing.T) {
		err := checkResponding(t.Context(), d, func(path string) {
			if path != "/missing/b" {
				<-t.Context().Done()
			}
		})
		if !errors.Is(err, storageid.ErrStalled) || !strings.Contains(err.Error(), "/missing/cd") {
			t.Errorf("got %v, want a stall of /missing/cd", err)
		}
	})
}

func TestDestinationOfACopyIsAskedToo(t *testing.T) {
	d := domainFromXML(t, `<devices>
		<disk type='file'><source file='/missing/old'/><mirror type='file' job='copy'><source file='/missing/new'/></mirror></disk>
		<disk type='file'><source file='/missing/other'/><mirror job='copy'/></disk>
	</devices>`)
	var asked []string
	check.Must(t, checkResponding(t.Context(), d, func(path string) { asked = append(asked, path) }))
	if want := []string{"/missing/old", "/missing/other", "/missing/new"}; !slices.Equal(asked, want) {
		t.Errorf("got %q, want %q", asked, want)
	}
}

func TestFileSystemOfEachImageIsAsked(t *testing.T) {
	withInterceptor(t, func(calls *interceptor) {
		h, dir := moveHost(t), t.TempDir()
		startPool(t, h, `<pool type='dir'><name>ssd</name><target><path>`+dir+`</path></target></pool>`)
		d := domainFromXML(t, "<devices>"+fileDisk("vda", dir+"/file.raw")+rbdDiskXML("vdb", "a")+
			"<disk type='volume'><source pool='ssd' volume='volume.raw'/><target dev='vdc'/></disk></devices>")

		got := calls.pathsOf(t, "statfs", func() { must(t, CheckResponding(t.Context(), h, d)) })
		got = slices.DeleteFunc(got, func(path string) bool { return !strings.HasPrefix(path, dir) }) // libvirt's own
		if want := []string{dir + "/file.raw", dir + "/volume.raw"}; !slices.Equal(got, want) {
			t.Errorf("got statfs calls for %q, want %q", got, want)
		}
	})
}
