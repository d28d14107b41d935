// Package storageserver runs real NFS, Ceph and iSCSI servers from Debian's packages in a lab.
//
// The servers run on the lab's client, listen only on its management address, and end with the lab. The lab's root file
// system must come from lab.PrepareStorageServers.
package storageserver

import (
	"context"
	"fmt"

	"github.com/hamgr/hamgr/test/lab"
)

// Address is where all servers listen.
const Address = "10.77.0.100"

// Kind names a server.
type Kind string

// The kinds of servers.
const (
	NFS   Kind = "nfs"
	Ceph  Kind = "ceph"
	ISCSI Kind = "iscsi"
)

// server has the shell scripts of one kind.
type server struct {
	start   string // runs once on the client
	connect string // runs on each host, and can be repeated
	process string // that serves the data
}

var servers = map[Kind]server{NFS: nfs, Ceph: ceph, ISCSI: iscsi}

// Check returns an error unless hosts of this kind can use the server.
func (k Kind) Check(hosts lab.Kind) error {
	if _, ok := servers[k]; !ok {
		return fmt.Errorf("unknown storage server %q; choose %s, %s or %s", k, NFS, Ceph, ISCSI)
	}
	if k == NFS && hosts != lab.UML {
		return fmt.Errorf("only hosts of kind %s can mount NFS, because it needs a kernel module", lab.UML)
	}
	return nil
}

// Start starts the server, and connects the hosts to it.
func (k Kind) Start(ctx context.Context, l *lab.Lab, hosts []string) error {
	client := l.Host("client")
	if k == NFS { // Ganesha needs file handles, which the client's root file system lacks.
		if err := client.AddVolume(lab.Volume{Dir: Exports, Size: 2 << 30}); err != nil {
			return fmt.Errorf("create the volume of the NFS server: %w", err)
		}
	}
	if err := run(ctx, client, servers[k].start); err != nil {
		return fmt.Errorf("start the %s server: %w", k, err)
	}

	for _, host := range hosts {
		if err := k.Connect(ctx, l.Host(host)); err != nil {
			return err
		}
	}
	return nil
}

// Connect gives a host the server's mounts, secrets and pools. A host needs this again after it has lost power.
func (k Kind) Connect(ctx context.Context, host *lab.Host) error {
	if err := run(ctx, host, servers[k].connect); err != nil {
		return fmt.Errorf("connect %s to the %s server: %w", host.Name, k, err)
	}
	return nil
}

// Stall stops the server's process, so that it keeps its connections but answers no request.
func (k Kind) Stall(ctx context.Context, l *lab.Lab) error { return k.signal(ctx, l, "STOP") }

// Resume ends a stall.
func (k Kind) Resume(ctx context.Context, l *lab.Lab) error { return k.signal(ctx, l, "CONT") }

func (k Kind) signal(ctx context.Context, l *lab.Lab, name string) error {
	return run(ctx, l.Host("client"), fmt.Sprintf("kill -%s $(cat /run/%s.pid)", name, servers[k].process))
}

// prelude defines the functions that the scripts share.
const prelude = `set -eu
await() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; "$@"; }
secret() {
  virsh -q secret-dumpxml "$1" >/dev/null 2>&1 && return
  echo "<secret private='yes'><uuid>$1</uuid>$2</secret>" >/run/secret.xml
  virsh -q secret-define /run/secret.xml
  printf %s "$3" >/run/secret.value
  virsh -q secret-set-value "$1" --file /run/secret.value
}
`

func run(ctx context.Context, host *lab.Host, script string) error {
	_, err := host.Exec(ctx, "bash", "-c", prelude+script)
	return err
}
