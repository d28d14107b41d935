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

//go:embed slowclock/interrupt.c
var interruptFix string

// PrepareKVM builds the initial disk and memory of KVM hosts, unless they are cached. This takes a few minutes and 3
// GB. The disk is a copy of the root file system inside, and the QEMU in outside emulates the machine. The returned
// bind mount makes the files visible to hosts.
func PrepareKVM(ctx context.Context, outside, inside Paths, progress io.Writer) (Bind, error) {
	recipe := machineRecipe + "gcc -shared -fPIC -O2 -Wall -Werror -o \"$out/slowclock.so\" -x c - <<'SOURCE'\n" +
		slowclock + interruptFix + "SOURCE\n"
	recipe += "# " + machineCPU + "\n" // The saved memory depends on the CPU, and the cache is keyed by the recipe.
	t := tree{
		name: "machine", what: "a host with KVM, which boots once (a few minutes, 3 GB)", recipe: recipe,
		below: inside.Root, finish: func(ctx context.Context, dir, logs string) error {
			return bootOnce(ctx, outside.Root, dir, logs)
		},
	}
	dir, err := t.get(ctx, progress)
	return Bind{From: dir, To: machineDir}, err
}

// bootOnce boots a machine, waits until libvirt has probed QEMU's capabilities, and saves the disk and memory.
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

// machineReady makes libvirt cache QEMU's capabilities, and waits for the boot to finish.
const machineReady = "virsh domcapabilities --virttype kvm > /dev/null && systemctl is-system-running --wait; sync; echo ready"

// saveMachine saves the memory of a freshly booted machine, and stops it.
func saveMachine(monitor io.Writer) error {
	if err := orderMachine(machineReady, "ready"); err != nil {
		return err
	}
	_, err := io.WriteString(monitor, "migrate file:"+machineDir+"/memory.new\nquit\n")
	return err
}
