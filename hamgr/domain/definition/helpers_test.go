package definition

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"uuid"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

var must = check.Must

// These are two forms of one guest's XML, from libvirt 11. The metadata has an element of virt-install, and hamgr's
// mark from a move to this host.
const (
	ofSystemWords = `<libosinfo:libosinfo xmlns:libosinfo="http://libosinfo.org/xmlns/libvirt/domain/1.0">
      <libosinfo:os id="http://debian.org/debian/13"/>
    </libosinfo:libosinfo>`
	runningWords = `<domain type='qemu'><name>web1</name><metadata>
    ` + ofSystemWords + `
    <standby xmlns="urn:hamgr:standby:1" token="f3dd" state="active">
      <original/>
    </standby>
  </metadata><memory unit='KiB'>65536</memory><resource><partition>/machine</partition></resource>
<devices><disk type='file' device='disk'><source file='/srv/web1' index='1'/><backingStore/><target dev='vda' bus='virtio'/></disk>
<input type='mouse' bus='ps2'/></devices></domain>`
	definedWordsOfIt = `<domain type='qemu'><name>web1</name><metadata>
    ` + ofSystemWords + `
  </metadata><memory unit='KiB'>65536</memory>
<devices><disk type='file' device='disk'><source file='/srv/web1'/><target dev='vda' bus='virtio'/></disk>
<controller type='pci' index='0' model='pcie-root'/><input type='mouse' bus='ps2'/><input type='keyboard' bus='ps2'/><audio id='1' type='none'/>
<watchdog model='itco' action='reset'/></devices></domain>`
)

// pool creates a storage pool with the guest's name in its directory, and a file for each volume.
func (b *restoreBed) pool(volumes ...string) (pool *libvirt.StoragePool) {
	b.host.Images.Own = filepath.Join(b.dir, "own")
	must(b.T, b.host.WithConnection(b.Context(), "create a pool", func(c *libvirt.Connect) (err error) {
		const text = "<pool type='dir'><name>%s</name><target><path>%s</path></target></pool>"
		pool, err = c.StoragePoolDefineXML(fmt.Sprintf(text, b.from.Name, b.dir), 0)
		return err
	}))
	b.Cleanup(func() { pool.Free() })
	must(b.T, pool.Create(0))
	for _, name := range volumes {
		v, err := pool.StorageVolCreateXML("<volume><name>"+name+"</name><capacity>1</capacity></volume>", 0)
		must(b.T, err)
		v.Free()
		must(b.T, os.WriteFile(filepath.Join(b.dir, name), nil, 0o644))
	}
	return pool
}

// with returns the guest's definition with more devices, in which POOL and DIR stand for those of b.pool.
func (b *restoreBed) with(devices string) string {
	return b.xml(b.nvram, strings.NewReplacer("POOL", b.from.Name, "DIR", b.dir).Replace(devices))
}

func (b *restoreBed) parsed() *libvirtxml.Domain {
	d, err := guestxml.Parse(b.definition())
	must(b.T, err)
	return d
}

const (
	diskByVolume = "<disk type='volume'><source pool='POOL' volume='data'/><target dev='vdb'/></disk>"
	diskByPath   = "<disk type='file'><source file='DIR/data'/><target dev='vdb'/></disk>"
)

// restoreBed is a guest with UEFI variables and a TPM that is defined in libvirt's test driver.
type restoreBed struct {
	*testing.T
	host       *virt.Host
	dir        string
	from       FromBackup
	before     string // its definition
	nvram, tpm string // its files
}

func newRestoreBed(t *testing.T) *restoreBed {
	host, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { host.Close() })
	b := &restoreBed{T: t, host: host, dir: t.TempDir()}
	id := uuid.New().String()
	b.from = FromBackup{Name: "vault-" + id[:8], UUID: id, Targets: []string{"vda"},
		KeepDir:  filepath.Join(b.dir, "keep"),
		Firmware: wire.Firmware{Variables: []byte("Monday's variables"), TPM: []byte("Monday's key")}}
	b.nvram, b.tpm = filepath.Join(b.dir, "nvram/VARS.fd"), filepath.Join(b.dir, id, "tpm2/tpm2-00.permall")
	b.from.XML = b.xml(b.nvram, "")
	check.Must(t, image.WriteStateFile(b.nvram, []byte("Friday's variables")))
	check.Must(t, image.WriteStateFile(b.tpm, []byte("Friday's key")))
	check.Must(t, host.Define(t.Context(), b.from.XML))
	t.Cleanup(func() {
		_ = host.WithDomain(context.Background(), b.from.Name, "undefine", func(d *libvirt.Domain) error {
			return d.Undefine()
		})
	})
	b.before = b.definition()
	return b
}

func (b *restoreBed) xml(nvram, devices string) string {
	return fmt.Sprintf(`<domain type='test'><name>%s</name><uuid>%s</uuid><memory>1024</memory>
		<os><type>hvm</type><loader readonly='yes' type='pflash'>/usr/share/OVMF/CODE.fd</loader><nvram>%s</nvram></os>
		<devices><disk type='file'><driver type='raw' discard='ignore'/>
		<source file='/srv/old.raw'/><target dev='vda'/></disk>
		<tpm><backend type='emulator' version='2.0'/></tpm>%s</devices></domain>`,
		b.from.Name, b.from.UUID, nvram, devices)
}

func (b *restoreBed) definition() string {
	text, err := b.host.PersistentDefinition(b.Context(), b.from.Name)
	check.Must(b, err)
	return text
}

func (b *restoreBed) plan() *RestorePlan {
	p, err := PlanRestore(b.Context(), b.host, b.from)
	check.Must(b, err)
	p.tpmDir = b.dir
	return p
}

func (b *restoreBed) install(p *RestorePlan) (Replaced, error) {
	image := filepath.Join(b.dir, "new.qcow2")
	check.Must(b, os.WriteFile(image, nil, 0o600))
	return p.Install(b.Context(), map[string]string{"vda": image})
}

func (b *restoreBed) wantFile(path, want string) {
	b.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		b.Errorf("%s: got %q (%v), want %q", path, got, err, want)
	}
}

func (b *restoreBed) wantUnchanged() {
	b.Helper()
	if got := b.definition(); got != b.before {
		b.Errorf("got the definition %s, want %s", got, b.before)
	}
	b.wantFile(b.nvram, "Friday's variables")
	b.wantFile(b.tpm, "Friday's key")
	if files, _ := os.ReadDir(filepath.Dir(b.nvram)); len(files) != 1 {
		b.Errorf("got the variable files %v, want only the guest's own", files)
	}
}
