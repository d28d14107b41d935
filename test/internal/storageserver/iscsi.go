package storageserver

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/lab"
)

// Target is the name of the iSCSI target. It requires CHAP.
const Target = "iqn.2026-12.test.lab:disks"

const (
	chapID       = "c0ffee00-77aa-4000-8000-000000000002" // of libvirt's secret
	chapUser     = "lab"
	chapPassword = "only-for-the-lab"
)

var iscsi = server{
	process: "tgtd",
	start: `mkdir -p /srv/iscsi
setsid tgtd --foreground --iscsi portal=` + Address + `:3260 </dev/null >/var/log/lab/tgtd.log 2>&1 &
echo $! >/run/tgtd.pid
await tgtadm --lld iscsi --mode target --op new --tid 1 --targetname ` + Target + `
tgtadm --lld iscsi --mode account --op new --user ` + chapUser + ` --password ` + chapPassword + `
tgtadm --lld iscsi --mode account --op bind --tid 1 --user ` + chapUser + `
tgtadm --lld iscsi --mode target --op bind --tid 1 --initiator-address 10.77.0.0/24`,

	connect: `secret ` + chapID + ` "<usage type='iscsi'><target>lab</target></usage>" $(printf ` +
		chapPassword + ` | base64)`,
}

// NewLUN adds an empty logical unit to the target, and returns it as the source of a disk. Numbers start at 1.
func NewLUN(ctx context.Context, l *lab.Lab, number, sizeMiB int) (*libvirtxml.DomainDiskSource, error) {
	script := fmt.Sprintf(`truncate -s %dM /srv/iscsi/%d
tgtadm --lld iscsi --mode logicalunit --op new --tid 1 --lun %[2]d --backing-store /srv/iscsi/%[2]d`, sizeMiB, number)
	if err := run(ctx, l.Host("client"), script); err != nil {
		return nil, fmt.Errorf("create LUN %d: %w", number, err)
	}

	return &libvirtxml.DomainDiskSource{Network: &libvirtxml.DomainDiskSourceNetwork{
		Protocol: "iscsi",
		Name:     fmt.Sprintf("%s/%d", Target, number),
		Hosts:    []libvirtxml.DomainDiskSourceHost{{Name: Address, Port: "3260"}},
		Auth: &libvirtxml.DomainDiskAuth{
			Username: chapUser, Secret: &libvirtxml.DomainDiskSecret{Type: "iscsi", UUID: chapID},
		},
	}}, nil
}
