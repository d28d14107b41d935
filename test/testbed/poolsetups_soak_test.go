//go:build soak

package testbed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// poolSetup is how the owner of the backup host h2 has arranged the pool /srv/NAME. The scripts find that path in $p, and
// a directory on another volume in $v.
type poolSetup struct {
	name          string
	before, after string // the guests get their replicas
}

const (
	poolBehindLink = `ln -s $v $p`
	oddSize        = 16<<20 + 512
)

var poolModes = []string{"buffer", "restart"}

func (s poolSetup) run(t *testing.T, b *Bed, script string) {
	t.Helper()
	onHost(t, b, "h2", fmt.Sprintf("set -e; p=%s v=/srv/volume/%s; mkdir -p $v; %s", PoolDir(s.name), s.name, script))
}

func (s poolSetup) create(t *testing.T, b *Bed) {
	t.Helper()
	s.run(t, b, s.before)
	for _, host := range []string{"h1", "h2"} {
		onHost(t, b, host, PoolScript(s.name))
	}
}

func withPoolVolume(t *testing.T) *Bed {
	return own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts, Volumes: []lab.Volume{PoolVolume("volume", 256<<20)}}, 3)
}

// protectBare starts a guest without an operating system on h1, and protects it on h2. Its disks have an odd size if
// their names say so, and the cache mode that follows "cache-" in them.
func protectBare(t *testing.T, b *Bed, name, mode string, number int, files ...string) {
	t.Helper()
	g := image.Guest{Name: name, Bare: true, MemoryMiB: image.EchoMiB, MAC: fmt.Sprintf("52:54:00:78:02:%02x", number)}
	script := "set -e; cp /opt/hamgr/guest/" + name + ".xml /tmp/guest.xml"
	for _, file := range files {
		size := 16 << 20
		if strings.Contains(file, "odd") {
			size = oddSize
		}
		script += fmt.Sprintf("; echo %s >%s; truncate -s %d %[2]s", name, file, size)
		if _, cache, found := strings.Cut(file, "cache-"); found {
			script += fmt.Sprintf(`; sed -zi 's|></driver>\(\s*<source file="%s"\)| cache="%s"&|' /tmp/guest.xml; grep -q 'cache="%[2]s"' /tmp/guest.xml`, file, cache)
		}
		source := &libvirtxml.DomainDiskSource{File: &libvirtxml.DomainDiskSourceFile{File: file}}
		g.Disks = append(g.Disks, image.Disk{Source: source, Idle: true})
	}
	must(t, b.WriteDomain(g))
	onHost(t, b, "h1", script+"; virsh -q define /tmp/guest.xml; virsh -q start "+name)
	tell(t, b, "h1", "protect", name, "--backup", "h2", "--mode", mode)
}

// awaitAll waits until a condition holds for every protected guest.
func awaitAll(t *testing.T, b *Bed, what string, ok func(apiv1.ProtectionStatus) bool) apiv1.Status {
	t.Helper()
	return await(t, b, what, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		for _, p := range s.Protections {
			if !ok(p) {
				return false
			}
		}
		return len(s.Protections) > 0
	})
}

// mountLargeSectors mounts a new file system on a device with sectors of 4 KiB.
func mountLargeSectors(t *testing.T, b *Bed, host, dir string) {
	t.Helper()
	file := t.TempDir() + "/device"
	must(t, errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 256<<20)))
	out, err := exec.CommandContext(t.Context(), "losetup", "--find", "--show", "--sector-size", "4096", file).Output()
	must(t, err)
	device := strings.TrimSpace(string(out))
	defer func() { must(t, exec.Command("losetup", "--detach", device).Run()) }() // It then ends with its mount.
	var stat unix.Stat_t
	must(t, unix.Stat(device, &stat))
	onHost(t, b, host, fmt.Sprintf("mknod /dev/large b %d %d && mkfs.ext4 -q /dev/large && mkdir -p %s && mount /dev/large %[3]s && rm -d /dev/large %[3]s/lost+found",
		unix.Major(stat.Rdev), unix.Minor(stat.Rdev), dir))
}

// admitOnlyQEMU gives a directory on h2 an ACL and a default ACL that close it to all users but root and QEMU's.
func admitOnlyQEMU(t *testing.T, b *Bed, dir string) {
	t.Helper()
	uid, err := strconv.Atoi(strings.TrimSpace(saidOn(t, b, "h2", "mkdir -p "+dir+" && id -u libvirt-qemu")))
	must(t, err)
	const version, owner, user, group, mask, others, none = 2, 0x01, 0x02, 0x04, 0x10, 0x20, ^uint32(0)
	acl, err := binary.Append(binary.LittleEndian.AppendUint32(nil, version), binary.LittleEndian, []struct {
		Tag, Rights uint16
		ID          uint32
	}{{owner, 7, none}, {user, 7, uint32(uid)}, {group, 0, none}, {mask, 7, none}, {others, 0, none}})
	path := fmt.Sprintf("/proc/%d/root%s", b.Host("h2").Pid(), dir)
	must(t, errors.Join(err, unix.Setxattr(path, "system.posix_acl_access", acl, 0), unix.Setxattr(path, "system.posix_acl_default", acl, 0)))
}

// A guest in each mode has a disk in each of the pools. None of them may cause an alarm, or prevent the failover.
func TestGuestsFailOverToOrdinaryPools(t *testing.T) {
	b := withPoolVolume(t)
	mountLargeSectors(t, b, "h2", DiskDir)
	mountLargeSectors(t, b, "h2", PoolDir("sectors"))
	admitOnlyQEMU(t, b, "/srv/volume/acl")
	onHost(t, b, "h2", `d=/run/systemd/system/hamgr.service.d; mkdir -p $d && printf '[Service]\nUMask=0077\n' >$d/umask.conf &&
		systemctl daemon-reload && systemctl restart hamgr`)
	must(t, b.WaitCluster(t.Context()))
	onHost(t, b, "h1", "mkdir -p "+SharedStorage+" && chmod 777 "+SharedStorage)

	setups := []poolSetup{
		{"link", poolBehindLink, `chown -R libvirt-qemu: $p`},
		{"chowned-first", poolBehindLink + `; chown -R libvirt-qemu: $p`, ``},
		{"nested", `mkdir /srv/links; ln -s ../volume/nested /srv/links/a; ln -s links/a $p`, `chown -R libvirt-qemu: /srv/links $p`},
		{"owned", poolBehindLink + `; chown libvirt-qemu: $v; chmod 700 $v`, `chown -R libvirt-qemu: $p/`},
		{"setgid", poolBehindLink + `; chgrp kvm $v; chmod 2770 $v`, `chgrp -R kvm $v; chmod -R o= $v`},
		{"acl", poolBehindLink, ``},
		{"taken-back", poolBehindLink, `chown -R root: $v; chmod -R a-w $v`},
		{"bound", `mkdir $p; mount --bind $v $p`, `mount -o remount,bind,noexec,nosuid,nodev $p`},
		{"tmpfs", `mkdir $p; mount -t tmpfs -o size=128m,mode=755 none $p`, ``},
		{"sectors", ``, ``},
	}
	passedOver := poolSetup{name: "ramfs", before: `mkdir $p; mount -t ramfs none $p`} // It has no direct I/O.
	passedOver.create(t, b)
	for _, s := range setups {
		s.create(t, b)
	}
	for i, mode := range poolModes {
		files := []string{SharedStorage + "/odd-" + mode, "/srv/ramfs/odd-" + mode, "/srv/sectors/" + mode + "-cache-none"}
		for _, cache := range []string{"writethrough", "unsafe"} {
			files = append(files, "/srv/sectors/odd-"+mode+"-cache-"+cache)
		}
		for _, s := range setups {
			files = append(files, PoolDir(s.name)+"/odd-"+mode)
		}
		protectBare(t, b, mode, mode, i, files...)
	}
	awaitAll(t, b, "all are protected", func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected })
	for _, s := range setups {
		s.run(t, b, s.after)
	}

	time.Sleep(3 * time.Minute) // Each guest is checked meanwhile, and the one in restart mode has a test start.
	for _, mode := range poolModes {
		if events := tell(t, b, "h3", "events", mode); strings.Contains(events, string(core.Degraded)) || strings.Count(events, " "+string(core.Synced)+" ") != 1 {
			t.Errorf("got these events, want one replica without a problem:\n%s", events)
		}
		tell(t, b, "h3", "verify", mode)
	}

	powerOff(t, b, "h1")
	for _, mode := range poolModes {
		awaitOn(t, b, "h2", "virsh qemu-monitor-command "+mode+` '{"execute":"query-status"}' | grep -q '"running":true'`)
		disks := saidOn(t, b, "h2", `for f in $(virsh -q domblklist `+mode+` | awk '{print $2}'); do readlink $f && head -1 $f; done; true`)
		for _, s := range setups {
			wantText(t, "the disks", disks, PoolDir(s.name)+"/"+mode+".hamgr/")
		}
		if got := strings.Count(disks, "\n"+mode+"\n"); got != len(setups)+3 {
			t.Errorf("got %d disks with the guest's data, want %d:\n%s", got, len(setups)+3, disks)
		}
	}
}

// lockImage has another QEMU open an image for writing, until unlockImages.
const (
	lockImage    = `qemu-system-x86_64 -S -nodefaults -display none -m 16 -daemonize -pidfile $(mktemp /run/locker.XXXXXX) -drive if=virtio,format=raw,file=`
	unlockImages = `kill $(cat /run/locker.*)`
)

func TestPoolThatWouldRefuseAFailoverIsReported(t *testing.T) {
	b := withPoolVolume(t)
	faults := []struct {
		poolSetup
		reason, repair string
	}{
		{poolSetup{"planted", poolBehindLink, `chown -h nobody $p`}, "planted it", `chown -h root $p`},
		{poolSetup{"closed", `mkdir $v/in; ln -s $v/in $p`, `chmod 700 $v`}, "cannot traverse /srv/volume/closed:", `chmod 755 $v`},
		{poolSetup{"readonly", poolBehindLink, `mount --bind -o ro $v $v`}, "read-only file system", `umount $v`},
		{poolSetup{"locked", poolBehindLink, `for f in $v/*.hamgr/*; do ` + lockImage + `$f; done`}, "has locked", unlockImages},
	}
	reasons := map[string]string{}
	for _, f := range faults {
		f.create(t, b)
		for _, mode := range poolModes {
			name := f.name + "-" + mode
			protectBare(t, b, name, mode, len(reasons), PoolDir(f.name)+"/"+mode)
			reasons[name] = f.reason
		}
	}
	healthy := func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Protected && p.Degraded == "" }
	awaitAll(t, b, "all are protected", healthy)

	for _, f := range faults {
		f.run(t, b, f.after)
	}
	awaitAll(t, b, "all are degraded", func(p apiv1.ProtectionStatus) bool { return strings.Contains(p.Degraded, reasons[p.Domain]) })
	for name, reason := range reasons {
		awaitOn(t, b, "h3", "hamgr alarm list | grep degraded | grep -q "+name)
		wantText(t, "hamgr explain", strings.Join(strings.Fields(tell(t, b, "h3", "explain", name)), " "), reason)
	}
	onHost(t, b, "h3", "! hamgr status --check")

	for _, f := range faults {
		f.run(t, b, f.repair)
	}
	awaitAll(t, b, "all are healthy", healthy)
	powerOff(t, b, "h1")
	for name := range reasons {
		awaitOn(t, b, "h2", "virsh domstate "+name+" | grep -q running")
	}
}

// Another program locks the replica's image, so that QEMU loads the guest's state, but cannot resume it.
func TestGuestThatCannotResumeKeepsItsLastCopy(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	g := b.g1(128)
	g.Disks = []image.Disk{{}}
	must(t, b.Start(t.Context(), "h1", g))
	tell(t, b, "h1", "drain", "h3")
	tell(t, b, "h1", "protect", "g1", "--backup", "h2")
	r := b.startRecorder(t)
	r.more(t, 10)
	lock := lockImage + `$(virsh -q domblklist g1 | awk '{print $2}')`

	t.Log("A move returns the guest with its memory.")
	before, pid := protectedNow(t, b), qemu(t, b, "h1")
	onHost(t, b, "h2", lock)
	if said, err := b.Hamgr(t.Context(), "h3", "move", "g1", "--yes"); err == nil {
		t.Errorf("the move has succeeded: %s", said)
	}
	onHost(t, b, "h2", unlockImages)
	wantText(t, "hamgr events", tell(t, b, "h3", "events", "g1"), "could not resume it")
	if p := protectedAfter(t, b, before.Generation); p.Primary != "h1" || qemu(t, b, "h1") != pid {
		t.Fatalf("got the guest on %s, want it in the same QEMU on h1", p.Primary)
	}
	r.more(t, 10)

	t.Log("After a power failure, it can be booted from the replica's disks.")
	onHost(t, b, "h2", lock)
	powerOff(t, b, "h1")
	awaitAll(t, b, "g1 is lost", func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Lost })
	onHost(t, b, "h2", unlockImages)
	until(t, b, func() error { // The managers have to find the copy first.
		_, err := b.Hamgr(t.Context(), "h3", "start", "--lose-newer-writes", "g1")
		return err
	})
	r.more(t, 10)
	r.check(t)
}
