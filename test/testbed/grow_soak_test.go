//go:build soak

package testbed

import (
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

// TestGrowSendsNoOldData grows a disk with 2 GiB of data from a third host after a failover, and then adds a disk.
func TestGrowSendsNoOldData(t *testing.T) {
	const data = 2 << 30
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	onHost(t, b, "h1", fmt.Sprint("head -c ", data, " /dev/urandom >/var/lib/libvirt/images/data.raw"))
	startWith(t, b, b.g1(128), "", `<disk type="file"><source file="/var/lib/libvirt/images/data.raw"/>
<driver type="raw"/><target dev="vda"/></disk><controller type="scsi" model="virtio-scsi"/>`)
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	p := protectedNow(t, b)
	order(t, b, "h3", "move", "g1")
	p = protectedAfter(t, b, p.Generation)
	onHost(t, b, "h3", "! hamgr grow g1 vda 1G && ! hamgr grow g1 vdx 9G && hamgr grow g1 vda 2G")
	if now := protectedNow(t, b); now.Generation != p.Generation {
		t.Errorf("got generation %d after requests that change nothing, want %d", now.Generation, p.Generation)
	}
	for _, change := range []struct{ host, script string }{
		{"h3", "hamgr grow g1 vda +1G"},
		{"h2", "truncate -s 1G /var/tmp/new.raw && hamgr solo g1 -- virsh attach-disk g1 /var/tmp/new.raw sda"},
	} {
		began := time.Now()
		t.Log(saidOn(t, b, change.host, change.script))
		p = protectedAfter(t, b, p.Generation)
		t.Logf("%s: sent %d bytes of the disks in %v", change.script, p.Stats.DiskCopied, time.Since(began))
		if p.Stats.DiskCopied >= data/100 {
			t.Errorf("%s: sent %d bytes, want less than 1%% of %d", change.script, p.Stats.DiskCopied, data)
		}
		order(t, b, "h3", "verify", "g1", "--rate", "1000")
	}
	powerOff(t, b, "h2")
	runsOn(t, b, "h1")
	wantText(t, "the size after a failover", saidOn(t, b, "h1", "virsh domblkinfo g1 vda"), fmt.Sprint(data+1<<30))
}
