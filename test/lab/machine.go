package lab

import (
	"bufio"
	"context"
	_ "embed"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"
)

// A host of kind KVM is a whole machine that QEMU emulates in the namespaces of a container, with the links of a UML host. Its
// processor has AMD's virtualization, so Debian's own kernel has KVM there, vhost-net, sch_plug and AppArmor.
//
// An emulated processor is slow. The machine's clocks are as slow (slowclock), and so nothing in it notices: no timeout has to be
// longer than on a real host. Each host begins as a copy of one that has booted, from its disk and its memory, and boots from its
// own disk when it has lost its power.

// Slow is how many times more slowly time passes on a host of kind KVM.
const Slow = 8

const (
	machineDir      = "/opt/machine" // on the container: what PrepareKVM has made
	machineInitName = "hamgr-lab-machine"
	machineShell    = "23"
	clockPort       = "37"
	machineShare    = "/run/lab/host" // the container's root file system, in the machine
	machineMemory   = 2048
	// machineBootLimit is for a boot from the disk, on a machine with other work.
	machineBootLimit = 20 * time.Minute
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

// machine boots the host's machine, says when it is up, and returns when it has ended.
func (s hostSpec) machine(up func() error) error {
	spec, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := os.WriteFile(kernelSpecPath, spec, 0o644); err != nil {
		return err
	}
	if err := kernelLinks(); err != nil {
		return err
	}
	answer, err := net.Listen("tcp", net.JoinHostPort(controlOutside, controlPort))
	if err != nil {
		return err
	}
	defer answer.Close()
	clock, err := net.Listen("tcp", net.JoinHostPort(controlOutside, clockPort))
	if err != nil {
		return err
	}
	defer clock.Close()
	go s.tellTime(clock)
	_, err = os.Stat(machineDir + "/memory")
	first := errors.Is(err, os.ErrNotExist)
	cmd, err := s.machineCommand(first)
	if err != nil {
		return err
	}
	monitor, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	_, ended, err := start(cmd)
	if err != nil {
		return fmt.Errorf("QEMU: %w", err)
	}
	booted := make(chan error, 1)
	go func() {
		if first {
			booted <- saveMachine(monitor)
			return
		}
		err := orderMachine(enterMachine, "entered")
		if err == nil {
			err = awaitKernel(answer, Slow*kernelBootLimit)
		}
		booted <- err
	}()
	select {
	case err = <-booted:
	case <-ended:
		return errors.New("the machine did not come up; its console is in console.log")
	}
	if err == nil {
		err = up()
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("the machine ended with status %d", (<-ended).ExitStatus())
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

// tellTime tells the machine the lab's time, which is that of all its hosts.
func (s hostSpec) tellTime(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_ = binary.Write(conn, binary.BigEndian, s.Began.Add(time.Since(s.Began)/Slow).UnixNano())
		conn.Close()
	}
}

// enterMachine starts this program in the machine, by the container's file system.
const enterMachine = "mkdir -p " + machineShare + "; mountpoint -q " + machineShare + " || mount -t 9p -o trans=virtio,version=9p2000.L,msize=524288,cache=mmap lab " + machineShare + " && " +
	"systemd-run -q --no-block --unit=lab -p KillMode=process -p StandardError=append:" + machineShare + "/var/log/lab/agent.log " +
	"bash -c 'exec -a " + machineInitName + " " + machineShare + kernelInitPath + "' && echo entered"

// orderMachine has the machine's shell run a line, as soon as there is one, until it answers as wanted.
func orderMachine(line, want string) error {
	limit := time.Now().Add(machineBootLimit)
	for {
		said, err := tellMachine(line)
		if err == nil && strings.Contains(said, want) {
			return nil
		}
		if time.Now().After(limit) {
			return fmt.Errorf("the machine's shell does not do %q: %s %w", line, said, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func tellMachine(line string) (string, error) {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(controlInside, machineShell), time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if _, err := fmt.Fprintln(conn, line); err != nil {
		return "", err
	}
	said, err := io.ReadAll(bufio.NewReader(conn))
	return string(said), err
}

// machineDisk outlives a loss of power.
const machineDisk = "/var/log/lab/machine.qcow2"

func (s hostSpec) machineCommand(first bool) (*exec.Cmd, error) {
	said, err := os.OpenFile("/var/log/lab/qemu.log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	args := []string{"-name", s.Name, "-machine", "pc,usb=off", "-accel", "tcg,thread=multi,tb-size=512", "-cpu", "EPYC", "-m", fmt.Sprint(machineMemory),
		"-nodefaults", "-display", "none", "-monitor", "stdio",
		"-chardev", "file,id=console,path=/var/log/lab/console.log,append=on", "-serial", "chardev:console",
		"-kernel", machineDir + "/vmlinuz", "-initrd", machineDir + "/initrd",
		"-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off tsc=reliable nowatchdog net.ifnames=0",
		"-device", "virtio-rng-pci", "-fsdev", "local,id=lab,path=/,security_model=none,multidevs=remap", "-device", "virtio-9p-pci,fsdev=lab,mount_tag=lab"}
	disk, format := machineDisk, "qcow2"
	if first {
		disk, format = machineDir+"/disk", "raw"
	} else if _, err := os.Stat(disk); errors.Is(err, os.ErrNotExist) {
		empty, err := os.ReadFile(machineDir + "/empty.qcow2")
		if err == nil {
			err = os.WriteFile(disk, empty, 0o644)
		}
		if err != nil {
			return nil, fmt.Errorf("disk: %w", err)
		}
		args = append(args, "-incoming", "file:"+machineDir+"/memory")
	}
	args = append(args, "-drive", "file="+disk+",if=virtio,format="+format+",cache=unsafe")
	for i, tap := range []string{"tap0", "tap1", controlDevice} {
		args = append(args, "-netdev", fmt.Sprintf("tap,id=n%d,ifname=%s,script=no,downscript=no", i, tap), "-device", fmt.Sprintf("virtio-net-pci,netdev=n%d,romfile=", i))
	}
	cmd := exec.Command("qemu-system-x86_64", args...)
	cmd.Env = []string{"PATH=" + searchPath, "LD_PRELOAD=" + machineDir + "/slowclock.so", fmt.Sprint("LAB_SLOW=", Slow)}
	cmd.Stdout, cmd.Stderr = said, said
	return cmd, nil
}
