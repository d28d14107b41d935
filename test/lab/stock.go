package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// A stock host boots its own systemd, with libvirt as Debian configures it. The lab's init makes the
// file systems and the network cards, and then becomes systemd, so a stock host lives, is reached
// and dies like any container. Four things are different:
//
//   - It has a cgroup of its own (cgroup.go).
//   - Its disk, the upper layer of its root file system, outlives a loss of power.
//   - It gets a new boot ID at each boot, and can have volumes that lose unsynced data (storage.go).
//   - systemctl reboot boots it again, poweroff switches it off (Host.ended).

// enterCgroup makes the cgroup that this process is in the root of what the host sees. It changes the
// calling thread only, which has to mount the host's file systems, and to become systemd.
func enterCgroup() error {
	runtime.LockOSThread()
	if err := unix.Unshare(unix.CLONE_NEWCGROUP); err != nil {
		return fmt.Errorf("cgroup namespace: %w", err)
	}
	return nil
}

// systemdMounts are what systemd expects in a container. What this machine's kernel shares with the
// host is read-only, or systemd would change it. Its network is the host's own.
func systemdMounts(root string) error {
	if err := unix.Mount("cgroup2", root+"/sys/fs/cgroup", "cgroup2", 0, ""); err != nil {
		return fmt.Errorf("mount cgroup2: %w", err)
	}
	if err := newBootID(root); err != nil {
		return fmt.Errorf("set the boot ID: %w", err)
	}
	for _, dir := range []string{"/proc/sys", "/proc/sys/net", "/sys"} {
		if err := unix.Mount(root+dir, root+dir, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("bind %s: %w", dir, err)
		}
	}
	for _, dir := range []string{"/proc/sys", "/sys"} { // not what is mounted below
		if err := unix.Mount("", root+dir, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
			return fmt.Errorf("make %s read-only: %w", dir, err)
		}
	}
	return nil
}

// quickShutdown is for how long a shutdown waits while guests run: libvirt asks for that. By default it is 5 s.
const quickShutdown = "[Login]\nInhibitDelayMaxSec=1\n"

// writeStockConfig writes what an administrator would have written, and what saves time.
func (s hostSpec) writeStockConfig(root string) error {
	units, logind := root+"/etc/systemd/system/", root+"/etc/systemd/logind.conf.d/"
	// Timers are for jobs that an installation does at night.
	if err := os.Symlink("/dev/null", units+"timers.target"); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if err := errors.Join(os.MkdirAll(logind, 0o755), os.WriteFile(logind+"lab.conf", []byte(quickShutdown), 0o644)); err != nil {
		return err
	}
	for _, svc := range s.Services {
		if err := svc.install(units); err != nil {
			return err
		}
	}
	return nil
}

// plainUnit is for a service that has no unit.
const plainUnit = `[Service]
Restart=always
RestartSec=200ms
[Install]
WantedBy=multi-user.target
`

// install makes a service one of systemd's. Its arguments, and where its log goes, are in a drop-in.
func (svc Service) install(units string) error {
	unit := svc.Unit
	if unit == "" {
		unit = plainUnit
	}
	name := svc.Name + ".service"
	args := make([]string, len(svc.Args))
	for i, a := range svc.Args {
		args[i] = strings.ReplaceAll(strconv.Quote(a), "%", "%%")
	}
	log := "append:/var/log/lab/" + svc.Name + ".log"
	dropIn := fmt.Sprintf("[Service]\nExecStart=\nExecStart=%s\nStandardOutput=%s\nStandardError=%s\nEnvironment=PATH=%s\n", strings.Join(args, " "), log, log, searchPath)
	wants := units + "multi-user.target.wants/"
	if err := errors.Join(os.MkdirAll(wants, 0o755), os.MkdirAll(units+name+".d", 0o755)); err != nil {
		return err
	}
	if err := os.Symlink("../"+name, wants+name); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	return errors.Join(os.WriteFile(units+name, []byte(unit), 0o644), os.WriteFile(filepath.Join(units, name+".d", "lab.conf"), []byte(dropIn), 0o644))
}

// becomeSystemd does not return unless it fails.
func becomeSystemd() error {
	// As on any host: services with a mount namespace of their own see what is mounted later. In a container systemd
	// leaves this to others (mount_setup, mount-setup.c).
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""); err != nil {
		return fmt.Errorf("share the mounts: %w", err)
	}
	// "container" tells systemd that it need not see to hardware.
	err := unix.Exec("/lib/systemd/systemd", []string{"/sbin/init"}, []string{"container=lab", "PATH=" + searchPath})
	return fmt.Errorf("systemd: %w", err)
}
