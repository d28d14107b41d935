package testbed

import "github.com/hamgr/hamgr/test/lab"

// withDisk runs a program once DataDir is a disk.
const withDisk = `set -e
disk=/var/log/lab/disk
test -e $disk || { truncate -s 1G $disk.new; mkfs.ext4 -q $disk.new; mv $disk.new $disk; }
modprobe loop
test -e /dev/loop0 || mknod /dev/loop0 b 7 0
mkdir -p ` + DataDir + `
mountpoint -q ` + DataDir + ` || mount -o loop=/dev/loop0 $disk ` + DataDir + `
exec "$@"`

func services(kind lab.Kind, host, managers, unit, guestsUnit string, serve func([]string) []string) []lab.Service {
	switch host {
	case lab.Server:
		return nil
	case "client":
		return []lab.Service{
			{Name: "inspector", Args: []string{"/opt/hamgr/bin/inspector", "/var/log/lab/alarms.jsonl"}},
		}
	}
	args := []string{
		"/opt/hamgr/bin/hamgr", "serve", "--node", host, "--addr", "10.77.0." + host[1:],
		"--second-addr", "10.78.0." + host[1:],
		"--managers", managers, "--inspector", "http://10.77.0.100:12345", "--data", DataDir,
		"--identity", identityDir + host,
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
	list := []lab.Service{{Name: "hamgr", Args: args, Unit: unit}}
	if kind == lab.Stock {
		list = append(list, lab.Service{Name: "hamgr-guests", Args: []string{"/bin/true"}, Unit: guestsUnit})
	}
	return list
}
