package lab

import (
	"context"
	_ "embed"
	"fmt"
	"io"
	"os"
)

//go:embed machine.sh
var machineRecipe string

//go:embed slowclock/slowclock.c
var slowclock string

// PrepareKVM makes the disk and the memory that hosts of kind KVM begin with, unless the cache has them: some minutes and 3 GB. Hosts
// see them by the bind. The disk is a copy of the root file system inside; the QEMU of outside emulates the machine.
func PrepareKVM(ctx context.Context, outside, inside Paths, progress io.Writer) (Bind, error) {
	recipe := machineRecipe + "gcc -shared -fPIC -O2 -Wall -Werror -o \"$out/slowclock.so\" -x c - <<'SOURCE'\n" + slowclock + "SOURCE\n"
	t := tree{name: "machine", what: "a host with KVM, which boots once (some minutes, 3 GB)", recipe: recipe, below: inside.Root, finish: func(ctx context.Context, dir, logs string) error {
		return bootOnce(ctx, outside.Root, dir, logs)
	}}
	dir, err := t.get(ctx, progress)
	return Bind{From: dir, To: machineDir}, err
}

// bootOnce boots a machine until libvirt knows what its QEMU can do, and keeps its disk and its memory.
func bootOnce(ctx context.Context, root, dir, logs string) error {
	l := newLab(ctx, Spec{Root: root, RunDir: logs, Kind: KVM, Binds: []Bind{{From: dir, To: machineDir}}})
	defer l.Down()
	if err := l.begin(); err != nil {
		return err
	}
	if err := l.add("h1", 1, false); err != nil {
		return err
	}
	if err := l.Host("h1").AwaitOff(ctx); err != nil {
		return err
	}
	if err := os.Rename(dir+"/memory.new", dir+"/memory"); err != nil {
		return fmt.Errorf("the machine's memory was not saved; see %s: %w", logs, err)
	}
	return os.RemoveAll(logs)
}

// machineReady is what libvirt finds out about QEMU once.
const machineReady = "virsh domcapabilities --virttype kvm > /dev/null && systemctl is-system-running --wait; sync; echo ready"

// saveMachine writes down the memory of a machine that has just booted, and ends it.
func saveMachine(monitor io.Writer) error {
	if err := orderMachine(machineReady, "ready"); err != nil {
		return err
	}
	_, err := io.WriteString(monitor, "migrate file:"+machineDir+"/memory.new\nquit\n")
	return err
}
