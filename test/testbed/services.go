package testbed

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/hamgr/hamgr/test/lab"
)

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

// packaged returns the contents of a file in hamgr's package.
func packaged(ctx context.Context, name string) (string, error) {
	dir, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/hamgr/hamgr").Output()
	if err != nil {
		return "", fmt.Errorf("where hamgr's source is: %w", err)
	}
	text, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "cmd/hamgr/package", name))
	return string(text), err
}
