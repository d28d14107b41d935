package standby

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// TestBootXML checks that a booted guest has its user's definition, except for the disks.
func TestBootXML(t *testing.T) {
	text := "<domain type='kvm' id='7'><name>g1</name><cpu><numa><cell id='0' cpus='0' memory='65536'/></numa></cpu><devices>" + bootedDisk + "</devices></domain>"
	_, got, err := render(bootTree(t.Context(), nil, Spec{XML: text, Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}))
	must(t, err)
	for _, part := range []string{`file="/copies/vda.raw"`, `type="raw"`, `cache="none"`, "<numa>"} {
		if !strings.Contains(got, part) {
			t.Errorf("want %s in:\n%s", part, got)
		}
	}
	if strings.Contains(got, "/x/vda.qcow2") || strings.Contains(got, `id="7"`) {
		t.Errorf("got the running guest's disk or ID, want neither:\n%s", got)
	}
	if _, _, err := render(bootTree(t.Context(), nil, Spec{XML: text})); err == nil {
		t.Error("got no error for a disk without a replica, want one")
	}
}
