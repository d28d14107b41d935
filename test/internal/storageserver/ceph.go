package storageserver

import (
	"context"
	"fmt"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/lab"
)

// RBDPool is the name of the pool in Ceph, and of the libvirt pool for it on each host.
const RBDPool = "vms"

const (
	cephID  = "c0ffee00-77aa-4000-8000-000000000001" // of the cluster, and of libvirt's secret
	cephKey = "AQAAAAAAAAAAABAAb25seSBmb3IgdGhlIGxhYg=="
)

// The cluster has one monitor, and one OSD that keeps its objects in memory. With the default read lease, an OSD can
// stay stuck after a stall.
var ceph = server{
	process: "osd",
	start: `mkdir -p /srv/ceph/{mon,osd} /run/ceph
cd /srv/ceph
cat >/etc/ceph/ceph.conf <<END
[global]
fsid = ` + cephID + `
mon_host = [v2:` + Address + `:3300,v1:` + Address + `:6789]
public_addr = ` + Address + `
keyring = /srv/ceph/keyring
log_file = /var/log/lab/ceph-\$type.log
mon_cluster_log_to_file = false
mon_data = /srv/ceph/mon
mon_data_avail_crit = 1
osd_data = /srv/ceph/osd
osd_objectstore = memstore
memstore_device_bytes = 2G
osd_class_dir = /usr/lib/x86_64-linux-gnu/rados-classes
osd_crush_chooseleaf_type = 0
osd_op_queue = wpq
osd_pool_default_size = 1
osd_pool_default_read_lease_ratio = 20
[osd]
cluster_addr = ` + Address + `
END
ceph-authtool keyring --create-keyring --gen-key --name mon. --cap mon 'allow *'
ceph-authtool keyring --gen-key --name client.admin --cap mon 'allow *' --cap osd 'allow *'
ceph-authtool keyring --gen-key --name osd.0 --cap mon 'allow profile osd' --cap osd 'allow *'
ceph-authtool keyring --add-key ` + cephKey + ` --name client.libvirt --cap mon 'profile rbd' --cap osd 'profile rbd'
monmaptool --create --fsid ` + cephID + ` --addv a '[v2:` + Address + `:3300,v1:` + Address + `:6789]' monmap
ceph-mon --id a --mkfs --monmap monmap
ceph-mon --id a --pid-file /run/mon.pid </dev/null >/dev/null 2>&1
ceph osd create ` + cephID + `
ceph-osd --id 0 --mkfs --osd-uuid ` + cephID + `
ceph-osd --id 0 --pid-file /run/osd.pid </dev/null >/dev/null 2>&1
ceph osd pool create ` + RBDPool + ` 4
rbd pool init ` + RBDPool,

	connect: `secret ` + cephID + ` "<usage type='ceph'><name>libvirt</name></usage>" ` + cephKey + `
virsh -q pool-uuid ` + RBDPool + ` >/dev/null 2>&1 || virsh -q pool-define-as ` + RBDPool + ` rbd \
  --source-host ` + Address + ` --source-name ` + RBDPool +
		` --auth-type ceph --auth-username libvirt --secret-uuid ` + cephID + `
virsh -q pool-list --name | grep -qw ` + RBDPool + ` || virsh -q pool-start ` + RBDPool,
}

// NewRBDImage creates an empty image, and returns it as the source of a disk.
func NewRBDImage(ctx context.Context, l *lab.Lab, name string, sizeMiB int) (*libvirtxml.DomainDiskSource, error) {
	name = RBDPool + "/" + name
	if _, err := l.Host("client").Exec(ctx, "rbd", "create", "--size", fmt.Sprint(sizeMiB), name); err != nil {
		return nil, fmt.Errorf("create the RBD image %s: %w", name, err)
	}

	return &libvirtxml.DomainDiskSource{Network: &libvirtxml.DomainDiskSourceNetwork{
		Protocol: "rbd",
		Name:     name,
		Hosts:    []libvirtxml.DomainDiskSourceHost{{Name: Address, Port: "6789"}},
		Auth: &libvirtxml.DomainDiskAuth{
			Username: "libvirt", Secret: &libvirtxml.DomainDiskSecret{Type: "ceph", UUID: cephID},
		},
	}}, nil
}
