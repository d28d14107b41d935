package definition

import (
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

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
