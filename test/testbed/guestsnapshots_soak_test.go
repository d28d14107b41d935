//go:build soak

package testbed

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// These tests give hamgr snapshot its commands on h3, for guests whose images are on h1.

// snapshotTools adds to jobTools. The guests have two disks, so that a revert could leave a mixture.
const snapshotTools = `disks() { virsh -q domblklist $G | awk '$1 ~ /^vd/ {print $2}'; }
data() { for d in $(disks); do digest $d; done; }
both() { write $1 && virsh -q qemu-monitor-command $G --hmp "qemu-io -d virtio-disk1/virtio-backend \"write -P $1 ${1}M 64k\"" &&
  virsh -q qemu-monitor-command $G --hmp 'qemu-io -d virtio-disk1/virtio-backend flush'; }
`

type snapshotGuest struct {
	*jobGuest
	name string
}

// newSnapshotGuest starts and protects a guest with two disks in the given format, and a CD.
func newSnapshotGuest(t *testing.T, b *Bed, mode core.Mode, format string) snapshotGuest {
	number := jobGuests.Add(1)
	name := fmt.Sprint("job", number)
	g := snapshotGuest{&jobGuest{t: t, b: b, mode: mode, host: "h1", own: PoolDir(jobPool) + "/" + name + ".img"}, name}
	must(t, b.Start(t.Context(), g.host, image.Guest{
		Name: name, Bare: true, MemoryMiB: image.EchoMiB, MAC: fmt.Sprintf("52:54:00:78:02:%02x", number%256),
		Disks: []image.Disk{
			{File: g.own, Format: format, SizeMiB: 8, Idle: true},
			{File: PoolDir(jobPool) + "/" + name + "-data.img", Format: format, SizeMiB: 8, Idle: true},
		},
	}))
	g.uuid = strings.TrimSpace(saidOn(t, b, g.host, "virsh -q domuuid "+name))
	g.do("virsh destroy $G; virt-xml $G --add-device --disk " + snapshotMedium + ",device=cdrom,bus=scsi; virsh start $G; both 1")
	g.protect()
	return g
}

const snapshotMedium = "/var/lib/libvirt/images/seed.iso"

func snapshotLab(t *testing.T) *Bed {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	for _, host := range b.hosts {
		onHost(t, b, host, PoolScript(jobPool)+"; truncate -s 1M "+snapshotMedium)
	}
	return b
}

func (g snapshotGuest) do(script string) string {
	g.t.Helper()
	return g.sh(snapshotTools + script)
}

// snapshot runs a command that ends on h1.
func (g snapshotGuest) snapshot(action, name string) {
	g.t.Helper()
	g.t.Log(saidOn(g.t, g.b, "h3", fmt.Sprintf("hamgr snapshot %s %s %s 2>&1", action, g.name, name)))
	g.host = "h1"
}

// want checks the guest's data, its snapshots, and that it has its phase and its second copy at once.
func (g snapshotGuest) want(phase core.Phase, data, snapshots string) {
	g.t.Helper()
	s := await(g.t, g.b, "a status", func(apiv1.Status, *apiv1.ProtectionStatus) bool { return true })
	p, err := s.Guest(g.name)
	must(g.t, err)
	if p.Phase != phase || phase == core.Off && !p.Spare.Complete || p.OlderDisks != "" {
		g.t.Fatalf("got %+v, want it %s with a current replica", p.Protection, phase)
	}
	if got := g.do("data"); got != data {
		g.t.Fatalf("got the data\n%s\nwant\n%s", got, data)
	}
	if got := strings.Fields(saidOn(g.t, g.b, "h1", "virsh -q snapshot-list --name "+g.name)); strings.Join(got, " ") != snapshots {
		g.t.Fatalf("got the snapshots %q from virsh, want %q", got, snapshots)
	}
	g.do("virsh -q domblklist $G | grep -q ' " + snapshotMedium + " *$'")
	if copies := tell(g.t, g.b, "h3", "disks", g.name); strings.Contains(copies, "diverged") || strings.Contains(copies, "--keep-older") {
		g.t.Fatalf("got these copies, want none left behind:\n%s", copies)
	}
}

func (g snapshotGuest) stop() {
	g.sh("hamgr stop $G --force --yes")
	g.await("a complete replica", func(p apiv1.ProtectionStatus) bool { return p.Phase == core.Off && p.Spare.Complete })
}

func TestSnapshotsFollowTheGuest(t *testing.T) {
	b := snapshotLab(t)
	for _, c := range []struct {
		format string
		mode   core.Mode
	}{{"qcow2", core.Buffer}, {"raw", core.Buffer}, {"qcow2", core.ModeRestart}, {"raw", core.ModeRestart}} {
		t.Run(c.format+"-"+string(c.mode), func(t *testing.T) {
			t.Parallel()
			g := newSnapshotGuest(t, b, c.mode, c.format)
			defer g.remove()
			first := g.do("data")
			g.snapshot("create", "first")
			g.want(core.Protected, first, "first")

			g.do("both 2")
			g.failOver()
			g.do("both 3")
			wantText(t, "list", tell(t, b, "h3", "snapshot", "list", g.name), "first")
			g.awaitOn("h2", core.Protected)
			g.snapshot("revert", "first")
			g.want(core.Protected, first, "first")

			g.do("both 4")
			g.move("h2")
			g.do("both 5")
			second := g.do("data")
			g.snapshot("create", "second")
			g.do("both 6")
			present := g.do("data")
			g.snapshot("delete", "first")
			g.want(core.Protected, present, "second")
			g.snapshot("revert", "second")
			g.want(core.Protected, second, "second")

			g.do("both 7")
			present = g.do("data")
			g.snapshot("delete", "second")
			g.want(core.Protected, present, "")
			g.do(`[ "$(disk $G) $(disk $G --inactive)" = "$OWN $OWN" ] && [ "$(echo ${OWN%.*}.*)" = $OWN ]`)
			g.checkCopies()
		})
	}
}

func TestSnapshotsOfAStoppedGuest(t *testing.T) {
	b := snapshotLab(t)
	for _, format := range []string{"qcow2", "raw"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			g := newSnapshotGuest(t, b, core.Buffer, format)
			defer g.remove()
			g.stop()
			first := g.do("data")
			g.snapshot("create", "first")
			g.want(core.Off, first, "first")
			g.do(`[ $(stat -c %a $(disk $G)) -le $(stat -c %a $OWN) ]`)

			g.sh("hamgr start $G")
			g.awaitOn("h1", core.Protected)
			g.do("both 2")
			g.move("h2")
			g.do("both 3")
			g.stop()
			g.snapshot("revert", "first")
			g.want(core.Off, first, "first")

			g.sh("hamgr start $G")
			g.awaitOn("h1", core.Protected)
			g.do("hamgr verify $G --rate 1000; both 4")
			g.snapshot("revert", "first")
			g.want(core.Protected, first, "first")

			g.do("both 5")
			g.stop()
			present := g.do("data")
			g.snapshot("delete", "first")
			g.want(core.Off, present, "")
			g.sh(`[ $(disk $G) = $OWN ]; hamgr start $G`)
			g.awaitOn("h1", core.Protected)
			g.checkCopies()
		})
	}
}

// TestInterruptedRevertIsCompleted cuts the power between the two disks of a revert, and kills the daemon during another.
func TestInterruptedRevertIsCompleted(t *testing.T) {
	b := snapshotLab(t)
	g := newSnapshotGuest(t, b, core.Buffer, "qcow2")
	defer g.remove()
	first := g.do("data")
	g.snapshot("create", "warm")
	g.stop()
	g.snapshot("create", "cold")
	g.sh("hamgr start $G")
	g.awaitOn("h1", core.Protected)
	g.do("both 2")

	const qemu = "cat /run/libvirt/qemu/$G.pid"
	for what, hidden := range map[string]string{"qemu-img": "/usr/bin/qemu-img", "seed.iso": snapshotMedium} {
		before := g.sh(qemu)
		g.sh(fmt.Sprintf("mv %s /root/hidden; ! hamgr snapshot revert $G warm 2>$K/said; mv /root/hidden %[1]s", hidden))
		wantText(t, "revert", g.sh("cat $K/said"), what)
		if after := g.sh(qemu); after != before {
			t.Fatalf("got the QEMU %s after a refused revert, want %s", after, before)
		}
	}

	revert := func(name string) {
		onHost(t, b, "h3", "setsid hamgr snapshot revert "+g.name+" "+name+" --timeout 20s </dev/null >/dev/null 2>&1 &")
	}
	before := strings.TrimSpace(g.sh(qemu))
	revert("warm")
	g.sh("timeout 60 sh -c 'while kill -0 " + before + " 2>/dev/null; do sleep 0.01; done'")
	kill(t, b, "h1", agent)
	awaitOn(t, b, "h1", "virsh domstate "+g.name+" | grep -q running")
	g.sh("hamgr protect $G || true") // The command that would end its solo period may have failed.
	g.awaitOn("h1", core.Protected)
	g.want(core.Protected, first, "cold warm")

	g.do("both 3")
	g.sh(`mv /usr/bin/qemu-img /root/qemu-img
printf '#!/bin/sh\ncase "$*" in "snapshot -a"*-data.img) mv /root/qemu-img /usr/bin; sync; touch /run/between; sleep 600;; esac
exec /root/qemu-img "$@"\n' >/usr/bin/qemu-img; chmod +x /usr/bin/qemu-img`)
	revert("cold")
	awaitOn(t, b, "h1", "test -e /run/between")
	powerOff(t, b, "h1")
	until(t, b, func() error {
		_, err := b.Run(t.Context(), "h3", "hamgr snapshot list "+g.name+" 2>&1 | grep 'are on h1, which is'")
		return err
	})
	must(t, b.Host("h1").Start())
	must(t, b.Host("h1").Ready(t.Context()))
	until(t, b, func() error {
		_, err := g.run("h1", "virsh domstate $G | grep -q running || hamgr start $G")
		return err
	})
	g.sh("hamgr protect $G || true")
	g.awaitOn("h1", core.Protected)
	g.want(core.Protected, first, "cold warm")
	g.checkCopies()
}

// In these tests, a guest from virt-install gets a snapshot, installs a package, fails over, and is reverted.

func TestDebianIsRevertedWithBIOS(t *testing.T) {
	d := installForSnapshots(t, "")
	d.onH3("snapshot create debian installed")
	d.start()
	d.updateAndRevert("internal, with memory")

	d.install()
	d.onH3("move debian h2")
	d.onH3("stop debian --force --yes")
	d.onH3("snapshot revert debian installed")
	d.wantReplica(core.Off)
	d.start()
	d.wantEarlierState("! test -e /root/configured")
}

func TestDebianIsRevertedWithUEFI(t *testing.T) {
	d := installForSnapshots(t, " --boot uefi")
	d.start()
	d.updateAndRevert("external, disks only")
	d.onH3("snapshot delete debian before-update")
	d.wantReplica(core.Protected)
	onHost(t, d.b, "h1", runsFromDebianImage+" && virsh destroy debian && qemu-img check "+debianImage+" || [ $? = 3 ]")
}

type revertedDebian struct {
	t *testing.T
	b *Bed
}

// installForSnapshots protects a Debian guest that is off.
func installForSnapshots(t *testing.T, options string) revertedDebian {
	d := revertedDebian{t, own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)}
	install := strings.Replace(installDebian, virtInstall, virtInstall+" --memory 512 --vcpus 1"+options, 1)
	onHost(t, d.b, "h1", strings.TrimSuffix(install, " && virsh -q start debian"))
	d.onH3("protect debian")
	return d
}

func (d revertedDebian) onH3(args string) string {
	d.t.Helper()
	text := saidOn(d.t, d.b, "h3", "hamgr "+args+" 2>&1")
	fmt.Fprint(testLog{d.t}, "hamgr "+args+"\n"+text)
	return text
}

func (d revertedDebian) inGuest(script string) {
	d.t.Helper()
	text, err := d.b.InDebian(d.t.Context(), script)
	done(d.t, text, err)
}

func (d revertedDebian) start() {
	d.onH3("start debian")
	d.awaitBoot()
}

// awaitBoot suspends the replication meanwhile, because an emulated guest boots much faster without checkpoints.
func (d revertedDebian) awaitBoot() {
	d.onH3("solo debian")
	onHost(d.t, d.b, "client", awaitDatabase)
	must(d.t, d.b.waitSSH(d.t.Context(), "systemctl is-active qemu-guest-agent"))
	d.onH3("protect debian")
}

func (d revertedDebian) install() {
	d.inGuest(`mkdir -p /tmp/p/DEBIAN /tmp/p/opt && echo new >/tmp/p/opt/update &&
printf 'Package: update\nVersion: 1\nArchitecture: all\nMaintainer: root\nDescription: an update\n' >/tmp/p/DEBIAN/control &&
dpkg-deb -Znone -b /tmp/p /tmp/update.deb && dpkg -i /tmp/update.deb && sync`)
}

func (d revertedDebian) updateAndRevert(kind string) {
	d.inGuest("echo unflushed >/root/configured")
	created := d.onH3("snapshot create debian before-update")
	wantText(d.t, "create", created, kind)
	if strings.Contains(created, "not frozen") {
		d.t.Errorf("got %q, want a frozen guest", created)
	}
	d.install()
	d.onH3("failover debian --now --yes --timeout 5m")
	d.inGuest("dpkg -s update")

	d.onH3("snapshot revert debian before-update")
	d.wantReplica(core.Protected)
	if strings.HasPrefix(kind, "external") {
		d.awaitBoot()
	}
	d.wantEarlierState("grep -q unflushed /root/configured")
}

func (d revertedDebian) wantEarlierState(condition string) {
	d.t.Helper()
	must(d.t, d.b.waitSSH(d.t.Context(), "true"))
	d.inGuest("! grep -qx 'Package: update' /var/lib/dpkg/status && ! test -e /opt/update && " + condition)
}

// wantReplica does not wait, because the commands do.
func (d revertedDebian) wantReplica(phase core.Phase) {
	d.t.Helper()
	p, err := await(d.t, d.b, "a status", func(apiv1.Status, *apiv1.ProtectionStatus) bool { return true }).Guest("debian")
	must(d.t, err)
	if p.Primary != "h1" || p.Phase != phase || phase == core.Off && !p.Spare.Complete || p.OlderDisks != "" {
		d.t.Fatalf("got %+v, want it %s on h1 with a current replica", p.Protection, phase)
	}
	if copies := d.onH3("disks debian"); strings.Contains(copies, "diverged") {
		d.t.Fatal("a copy was left behind")
	}
}
