package image

import (
	"context"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

func networkSource(t *testing.T, attributes, children string) *libvirtxml.DomainDiskSource {
	t.Helper()
	disk := "<disk type='network'><source " + attributes + ">" + children + "</source></disk>"
	return domainFromXML(t, "<devices>"+disk+"</devices>").Devices.Disks[0].Source
}

func TestSourceID(t *testing.T) {
	const rbd, auth = "protocol='rbd' name='vms/a'", "<auth username='libvirt'><secret type='ceph' usage='u'/></auth>"
	for _, c := range []struct{ attributes, children, want string }{
		{rbd, "<host name='m2' port='6789'/><host name='M1'/><host name='m2' port='3300'/>" + auth, "rbd://m1,m2/vms/a"},
		{rbd, "<config file='/etc/ceph/b.conf'/>", "rbd://%2Fetc%2Fceph%2Fb.conf/vms/a"},
		{rbd, "<host name='m1'/><config file='/etc/ceph/b.conf'/>", "rbd://m1/vms/a"},
		{rbd, "", "rbd:///vms/a"},
		{"protocol='iscsi' name='iqn.x:1'", "<host name='san' port='3260'/>", "iscsi://san/iqn.x:1/0"},
		{"protocol='iscsi' name='iqn.x:1/2'", "<host name='fd00::1' port='3261'/>", "iscsi://[fd00::1]:3261/iqn.x:1/2"},
		{"protocol='nbd' name='a'", "<host transport='unix' socket='/run/nbd'/>", "nbd://%2Frun%2Fnbd/a"},
		{"protocol='https' name='a' query='token=secret'", "<host name='web'/>", "https://web/a"},
	} {
		if got := SourceID(networkSource(t, c.attributes, c.children)); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
	if got := SourceID(fileSource("/vms/a")); got != "/vms/a" {
		t.Errorf("got %q, want the file's path", got)
	}
}

func TestSameImage(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"rbd://m1,m2/vms/a", "rbd://m2,m3/vms/a", true},
		{"rbd:///vms/a", "rbd:///vms/a", true},
		{"rbd://m1/vms/a", "rbd://m3/vms/a", false},
		{"rbd://m1/vms/a", "rbd:///vms/a", false},
		{"rbd://m1/vms/a", "rbd://m1/vms/b", false},
		{"rbd://m1/a", "nbd://m1/a", false},
		{"rbd://m1/a", "/a", false},
		{"/a", "/a", true},
		{"pool/a", "pool/b", false},
		{"/x://m1,m2/a", "/x://m1/a", false},
	} {
		if got, reverse := SameImage(c.a, c.b), SameImage(c.b, c.a); got != c.want || reverse != c.want {
			t.Errorf("%s and %s: got %v and %v, want %v", c.a, c.b, got, reverse, c.want)
		}
	}
}

func TestVolumesOfNetworkPoolsAreShared(t *testing.T) {
	h, err := virt.Open(t.Context(), "test:///default")
	must(t, err)
	defer h.Close()
	for _, kind := range []string{"iscsi", "iscsi-direct"} {
		must(t, h.WithConnectionUnbounded(func(c *libvirt.Connect) error {
			pool, err := c.StoragePoolDefineXML(`<pool type='`+kind+`'><name>`+kind+`</name><source><host name='san'/>
				<device path='iqn.2026-12.test:`+kind+`'/><initiator><iqn name='iqn.2026-12.test:h1'/></initiator></source>
				<target><path>/dev/disk/by-path</path></target></pool>`, 0)
			if err != nil {
				return err
			}
			return pool.Free()
		}))
	}

	const viaQEMU = `json:{"driver":"iscsi"}`
	for _, c := range []struct{ kind, source, file, shared, path string }{
		{"network", "<source protocol='rbd' name='vms/a'><host name='m'/></source>", "json:{}", "rbd", "rbd://m/vms/a"},
		{"volume", "<source pool='iscsi-direct' volume='lun'/>", viaQEMU, "iscsi", "iscsi-direct/lun"},
		{"volume", "<source pool='iscsi' volume='lun' mode='direct'/>", viaQEMU, "iscsi", "iscsi/lun"},
		{"volume", "<source pool='iscsi' volume='lun'/>", "/dev/null", "", "/dev/null"},
		{"block", "<source dev='/dev/null'/>", "/dev/null", "", "/dev/null"},
	} {
		d := domainFromXML(t, "<devices><disk type='"+c.kind+"'>"+c.source+"<target dev='vda'/></disk></devices>")
		got, err := describeDisk(t.Context(), h, &d.Devices.Disks[0], &driveInfo{Image: imageInfo{File: c.file}})
		must(t, err)
		if got.Shared != c.shared || got.Image.Path != c.path {
			t.Errorf("%s: got %q on %q, want %q on %q", c.source, got.Image.Path, got.Shared, c.path, c.shared)
		}
		if want := c.shared != ""; got.Network != want || got.File {
			t.Errorf("%s: got network = %v and file = %v, want %v and false", c.source, got.Network, got.File, want)
		}
	}
}

func TestProtocolOfAVolume(t *testing.T) {
	h := moveHost(t)
	startPool(t, h, cephPool)
	source := &libvirtxml.DomainDiskSource{Volume: &libvirtxml.DomainDiskSourceVolume{Pool: "vms", Volume: "a", Mode: "direct"}}
	if got, err := NetworkProtocol(t.Context(), h, source); got != "rbd" || err != nil {
		t.Errorf("got %q and %v, want rbd", got, err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := NetworkProtocol(ctx, h, source)
	wantError(t, err, "canceled")
}

func TestOnlyURLsAreNetworkIDs(t *testing.T) {
	for id, want := range map[string]bool{"rbd://m/vms/a": true, "name": false, "pool/a": false, "/x://m/a": false} {
		if got := isNetworkID(id); got != want {
			t.Errorf("%s: got %v, want %v", id, got, want)
		}
	}
}
