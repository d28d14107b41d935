package lab

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// runInMachine configures a booted or restored machine as a host, and then serves the lab's commands. The services run
// under systemd, which is the machine's init.
func runInMachine() error {
	text, err := os.ReadFile(machineShare + kernelSpecPath)
	if err != nil {
		return err
	}
	var s hostSpec
	if err := json.Unmarshal(text, &s); err != nil {
		return err
	}
	if err := os.Setenv("PATH", searchPath); err != nil {
		return err
	}
	if err := s.personalize(); err != nil {
		return err
	}
	if err := s.network(); err != nil {
		return err
	}
	for _, b := range append(s.Binds, Bind{To: "/var/log/lab"}) {
		if err := os.MkdirAll(b.To, 0o755); err != nil {
			return err
		}
		if err := bind(Bind{From: machineShare + b.To}, b.To); err != nil {
			return err
		}
	}
	if err := s.startServices(); err != nil { // before reap, which would mistake its commands for orphans
		return err
	}
	go reap()
	agent, err := listenApart("eth2")
	if err != nil {
		return fmt.Errorf("the agent's network: %w", err)
	}
	serveCommands(agent)
	return nil
}

// setClock sets the emulated machine's clock to the lab's time.
func setClock() error {
	conn, err := net.Dial("tcp", net.JoinHostPort(controlOutside, clockPort))
	if err != nil {
		return err
	}
	defer conn.Close()
	var now int64
	if err := binary.Read(conn, binary.BigEndian, &now); err != nil {
		return err
	}
	t := unix.NsecToTimeval(now)
	return unix.Settimeofday(&t)
}

// personalize gives a restored machine the current time, and its own host name, MAC addresses and random seed.
func (s hostSpec) personalize() error {
	if err := setClock(); err != nil {
		return fmt.Errorf("the lab's time: %w", err)
	}
	if err := unix.Sethostname([]byte(s.Name)); err != nil {
		return err
	}
	if err := os.WriteFile("/etc/hostname", []byte(s.Name+"\n"), 0o644); err != nil {
		return err
	}
	for i := range 2 {
		link, err := netlink.LinkByName(fmt.Sprintf("eth%d", i))
		if err == nil {
			err = netlink.LinkSetHardwareAddr(link, net.HardwareAddr{2, 0x78, 0, 0, byte(i), byte(s.Number)})
		}
		if err != nil {
			return fmt.Errorf("address of eth%d: %w", i, err)
		}
	}
	random, err := os.OpenFile("/dev/random", os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer random.Close()
	if _, err := random.Write([]byte(s.Name + s.Began.String())); err != nil {
		return err
	}
	return unix.IoctlSetInt(int(random.Fd()), unix.RNDRESEEDCRNG, 0)
}

// startServices installs the units in /run, so that after a reboot they do not start before the host is configured.
func (s hostSpec) startServices() error {
	for _, svc := range s.Services {
		if err := svc.install("/run/systemd/system/"); err != nil {
			return err
		}
	}
	for _, args := range [][]string{{"daemon-reload"}, {"start", "--no-block", "multi-user.target"}} {
		if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
			return errors.Join(fmt.Errorf("systemctl %v: %s", args, out), err)
		}
	}
	return nil
}
