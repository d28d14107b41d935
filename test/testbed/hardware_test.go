package testbed

import (
	"context"
	"fmt"
	"testing"
)

// hostDisk puts a directory of a host on a disk that can fail, until the test ends.
func hostDisk(t *testing.T, b *Bed, host, dir string) HostDisk {
	t.Helper()
	d, err := b.AddHostDisk(t.Context(), host, dir, 4<<30)
	must(t, err)
	t.Cleanup(func() {
		if !t.Failed() { // A failed test takes its lab down.
			must(t, d.Remove(context.WithoutCancel(t.Context())))
		}
	})
	return d
}

// poolOnHostDisks gives every host a storage pool on a disk that can fail, until the test ends.
func poolOnHostDisks(t *testing.T, b *Bed, pool string) map[string]HostDisk {
	t.Helper()
	disks := map[string]HostDisk{}
	for _, host := range b.hosts {
		disks[host] = hostDisk(t, b, host, PoolDir(pool))
		onHost(t, b, host, PoolScript(pool))
		t.Cleanup(func() {
			undefine := fmt.Sprintf("pool-destroy %s; pool-undefine %[1]s", pool)
			b.Host(host).Exec(context.WithoutCancel(t.Context()), "virsh", "-q", undefine)
		})
	}
	return disks
}
