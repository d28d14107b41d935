package image

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

func TestOffDisksAreOpenedForReading(t *testing.T) {
	const login = `<auth username='me'><secret type='ceph' usage='key'/></auth>`
	for disk, want := range map[string]string{
		`<disk type='file'><source file='/a'/>`: `{"driver":"raw","file":{"driver":"file","filename":"/a","locking":"off"},` +
			`"force-share":true,"read-only":true}`,
		`<disk type='block'><source dev='/dev/a'/>`:                                  `"driver":"host_device","filename":"/dev/a"`,
		`<disk type='file'><driver type='qcow2'/><source file='/a'/>`:                `{"driver":"qcow2",`,
		`<disk type='file'><driver type='qcow2'/><source file='/a'/><backingStore/>`: `{"backing":null,`,
		`<disk type='file'><driver type='qcow2'/><source file='/a'/><backingStore type='file'><format type='raw'/>
			<source file='/b'/><backingStore/></backingStore>`: `{"backing":{"driver":"raw","file":{"driver":"file","filename":"/b"`,

		`<disk type='network'><source protocol='nbd' name='a'><host name='n'/></source>`: `"export":"a",` +
			`"server":{"host":"n","port":"10809","type":"inet"}`,
		`<disk type='network'><source protocol='nbd'><host transport='unix' socket='/s'/></source>`: `{"path":"/s","type":"unix"}`,
		`<disk type='network'><source protocol='iscsi' name='iqn/2'><host name='n'/><initiator><iqn name='i'/></initiator>` +
			login + `</source>`: `"initiator-name":"i","lun":2,"password-secret":"id","portal":"n:3260","target":"iqn",` +
			`"transport":"tcp","user":"me"`,
		`<disk type='network'>` + login + `<source protocol='rbd' name='p/n/a'><host name='m'/><config file='/c'/></source>`: `` +
			`"conf":"/c","driver":"rbd","image":"a","key-secret":"id","namespace":"n","pool":"p","server":[{"host":"m","port":"0"}]`,

		`<disk type='network'><source protocol='iscsi' name='iqn/x'><host name='n'/></source>`:                      "the LUN of iqn/x",
		`<disk type='network'><source protocol='nbd' tls='yes'><host name='n'/></source>`:                           errOnlyRunning.Error(),
		`<disk type='network'><source protocol='gluster' name='a'><host name='n'/></source>`:                        errOnlyRunning.Error(),
		`<disk type='file'><source file='/a'><slices><slice type='storage' offset='1' size='1'/></slices></source>`: errOnlyRunning.Error(),
	} {
		d := &domainFromXML(t, "<devices>"+disk+"</disk></devices>").Devices.Disks[0]
		options, err := blockOptions(d, func(*libvirtxml.DomainDiskAuth) (string, error) { return "id", nil })
		got, _ := json.Marshal(options)
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), want) {
			t.Errorf("%s: got %s, want %s", disk, got, want)
		}
	}
}

func TestOpenOff(t *testing.T) {
	path := writeImage(t, t.TempDir()+"/vda.raw")
	for name, c := range map[string]struct{ devices, refuses, node, want string }{
		"a disk":            {devices: fileDisk("vda", path), node: "disk-vda"},
		"no disk":           {},
		"a damaged image":   {devices: fileDisk("vda", path), refuses: "blockdev-add", want: "open disk vda"},
		"a QEMU that fails": {devices: fileDisk("vda", path), refuses: "query-named-block-nodes", want: "refused"},
		"a missing node":    {devices: fileDisk("vda", path), node: "other", want: "did not report"},
	} {
		t.Run(name, func(t *testing.T) {
			running := false
			answer := func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
				if command == c.refuses {
					return nil, errors.New("refused")
				}
				return []qemuOptions{{"node-name": c.node, "image": qemuOptions{"virtual-size": 512, "format": "raw"}}}, nil
			}
			guest := virt.Info{Domain: domainFromXML(t, "<devices>"+c.devices+"</devices>")}
			off, err := openOff(t.Context(), moveHost(t), guest,
				func(context.Context, *virt.Host, []mirror.Image) (*qmp.Client, func(), error) {
					running = true
					return qmp.New(qmptest.NewMonitor(answer)), func() { running = false }, nil
				})
			wantError(t, err, c.want)
			if running != (c.node == "disk-vda") {
				t.Fatalf("got a running QEMU: %t", running)
			}
			if running && (len(off.Disks) != 1 || off.Disks[0].Image.Path != path || off.Disks[0].Size != 512) {
				t.Errorf("got %+v, want the disk", off.Disks)
			}
		})
	}
}

func TestOnlyAWriterPreventsACopy(t *testing.T) {
	const readerLock = 100
	for lock, want := range map[int64]error{readerLock: nil, 101: ErrImageInUse} {
		path := writeImage(t, t.TempDir()+"/vda.raw")
		f, err := os.Open(path)
		must(t, err)
		must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: lock, Len: 1}))
		disks := []Disk{{Image: Image{Path: "rbd:pool/a"}}, {Image: Image{Path: path}}}
		if err := CheckNoWriter(t.Context(), disks); !errors.Is(err, want) {
			t.Errorf("got %v with a lock on byte %d, want %v", err, lock, want)
		}
		must(t, f.Close())
	}
}

func TestSharedDiskNeedsItsOverlayWhileOff(t *testing.T) {
	shared := []Disk{{Target: "vda"}, {Target: "vdb", Shared: "nfs", File: true, Image: Image{Path: "/nfs/a", Format: "raw"}}}
	wantError(t, CheckOverlaid(shared, false), "disk vdb on shared storage")
	wantError(t, CheckOverlaid(shared, true), "")
	wantError(t, CheckOverlaid(shared[:1], false), "")
}
