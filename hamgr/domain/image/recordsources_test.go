package image

import (
	"fmt"
	"strings"
	"testing"
)

func TestSourcesOmitTheIndex(t *testing.T) {
	live := strings.Replace(rbdDiskXML("vdb", "a"), "<source ", "<source index='7' ", 1)
	got := pathlessSources(nil, domainFromXML(t, "<devices>"+live+fileDiskXML("/a")+"</devices>"))
	if source := got["rbd://m1/vms/a"]; len(got) != 1 || source == "" || strings.Contains(source, "index") {
		t.Errorf("got %q, want one source without an index", got)
	}
}

func TestRecordKeepsOnlyTheSourcesOfItsDisks(t *testing.T) {
	c := comparison{
		sources: map[string]string{"p/a": "new", "p/unused": "new"},
		record:  diskRecord{Sources: map[string]string{"p/a": "old", "p/b": "old"}},
	}
	got := c.sourcesFor(diskRecord{Disks: map[string]Image{"vda": {Path: "p/a"}, "vdb": {Path: "p/b"}, "vdc": {Path: "/c"}}})
	if want := "map[p/a:new p/b:old]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
	if got := c.sourcesFor(diskRecord{Disks: onVDA("/c")}); got != nil {
		t.Errorf("got %#v for a file, want nil", got)
	}
}
