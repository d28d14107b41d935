package lab

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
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
