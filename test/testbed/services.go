package testbed

import (
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/test/lab"
)

// slowHosts is the configuration on hosts with kernels of their own, all on the few cores
// of this machine: one may have to wait that long for its turn.
const slowHosts = `heartbeat: {interval: 100ms, timeout: 1s, second_path_timeout: 4s, restart_grace: 20s}
election_timeout: 1s
`

// SharedStorage is a directory that all hosts have, and can write to.
const SharedStorage = "/opt/hamgr/guest/shared"

// configure writes the hosts' /etc/hamgr.
func configure(dir string, o Options) error {
	text := "shared_storage: [" + SharedStorage + "]\n" + o.Config
	if o.Kind != lab.KVM {
		text += "data_dir: " + DataDir + "\n" // for commands that run without the daemon
	}
	if o.Kind == lab.UML {
		text += slowHosts
	} else if o.Kind != lab.KVM && input.ProbeESP() != nil { // The hosts use this machine's kernel.
		text += "encrypt_input: false\n"
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "hamgr.yaml"), []byte(text), 0o644)
}

// DataDir is hamgr's on every host. The directory of a host's logs outlives a loss of power,
// as disks do; its root file system does not. A host with a kernel of its own has a file
// system of its own there.
const DataDir = "/var/log/lab/data"

// localData is hamgr's data directory on a host that boots from its own disk.
const localData = "/var/lib/hamgr"

// withDisk runs a program once DataDir is a disk.
const withDisk = `set -e
disk=/var/log/lab/disk
test -e $disk || { truncate -s 1G $disk.new; mkfs.ext4 -q $disk.new; mv $disk.new $disk; }
modprobe loop
test -e /dev/loop0 || mknod /dev/loop0 b 7 0
mkdir -p ` + DataDir + `
mountpoint -q ` + DataDir + ` || mount -o loop=/dev/loop0 $disk ` + DataDir + `
exec "$@"`

func services(kind lab.Kind, host, managers, unit string, serve func([]string) []string) []lab.Service {
	switch host {
	case lab.Server:
		return nil
	case "client":
		return []lab.Service{{Name: "inspector", Args: []string{"/opt/hamgr/bin/inspector", "/var/log/lab/alarms.jsonl"}}}
	}
	args := []string{
		"/opt/hamgr/bin/hamgr", "serve", "--node", host, "--addr", "10.77.0." + host[1:], "--second-addr", "10.78.0." + host[1:],
		"--managers", managers, "--inspector", "http://10.77.0.100:12345", "--data", DataDir, "--identity", identityDir + host,
	}
	if kind == lab.KVM {
		args = append(args, "--data", localData)
	}
	if serve != nil {
		args = serve(args)
	}
	if kind == lab.UML {
		args = append([]string{"/bin/sh", "-c", withDisk, "disk"}, args...)
	}
	return []lab.Service{{Name: "hamgr", Args: args, Unit: unit}}
}
