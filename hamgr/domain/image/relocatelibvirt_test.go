package image

import "testing"

func TestStateOfADisk(t *testing.T) {
	d := domainFromXML(t, `<devices><disk type='file'><source file='/old.raw'/><target dev='vda'/>
		<mirror type='network' job='copy'><source protocol='rbd' name='vms/a'><host name='mon1'/></source></mirror></disk>`+
		fileDisk("vdb", "/other.raw")+`</devices>`)
	if got, want := stateOfDisk(d, "vda"), (diskState{domain: d, source: "/old.raw", copyTo: "rbd://mon1/vms/a"}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}

	got, err := libvirtDisk{host: moveHost(t), guest: "none", target: "vda"}.state(t.Context())
	if got != (diskState{}) || err != nil {
		t.Errorf("got %+v and %v for an unknown guest, want nothing", got, err)
	}
}
