//go:build soak

package testbed

import (
	"fmt"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// TestUEFIRestarted fails over a guest with UEFI and a TPM, as virt-install defines it. The guest must boot on its
// backup host from its newest boot entry, with its newest TPM secret. In the first round, these change while the backup
// host is down. In the second, the primary loses power right after the change, and the backup host's daemon is killed.
// The guest is live-migrated between the rounds, and rehearsed in both modes.
func TestUEFIRestarted(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true}, 3)
	began := time.Now()
	step := func(what string, v ...any) {
		t.Logf("[%4.0f s] %s", time.Since(began).Seconds(), fmt.Sprintf(what, v...))
	}
	onHost(t, b, "h1", fmt.Sprintf(bootDisk, image.CommandLine(image.NIC{IP: guestAddr + "/24"})))
	onHost(t, b, "h1", `virt-install --osinfo debian13 --name u1 --memory 384 --vcpus 1 --import --disk /var/lib/libvirt/images/u1.img,format=raw --network bridge=br0 --boot uefi --tpm emulator --noautoconsole`)
	g := firmware{t, b}
	step("it has booted by entry %s", g.bootedBy())
	g.definePlace()
	tell(t, b, "h1", "protect", "u1", "--mode", "restart")
	for round := range 2 {
		entry, secret := fmt.Sprintf("00A%d", round), fmt.Sprintf("secret number %02d", round)
		p := protectedNow(t, b)
		step("protected: %s -> %s", p.Primary, p.Backup)
		if round == 0 {
			for _, mode := range []string{"buffer", "restart"} {
				tell(t, b, b.awake(t), "mode", "u1", mode)
				p = protectedAfter(t, b, p.Generation)
				step("protected in mode %s: %s -> %s", mode, p.Primary, p.Backup)
				giveProbe(t, b, "u1")
				step("%s", order(t, b, p.Primary, "rehearse", "u1"))
			}
			kill(t, b, p.Backup, agent) // Changes in the meantime are sent later.
			g.prefer(entry)
			g.keep(secret)
			p = protectedAfter(t, b, p.Generation)
			step("protected again: %s -> %s", p.Primary, p.Backup)
		} else {
			order(t, b, b.awake(t), "failover", "u1", "--yes")
			p = protectedAfter(t, b, p.Generation)
			step("moved, and protected: %s -> %s", p.Primary, p.Backup)
			if got := g.secret(); got != "secret number 00" {
				t.Errorf("got the TPM secret %q after the move, want \"secret number 00\"", got)
			}
			g.prefer(entry)
			g.keep(secret)
		}
		powerOff(t, b, p.Primary)
		if round > 0 { // The restarted daemon has only what is on disk.
			kill(t, b, p.Backup, agent)
		}
		runsOn(t, b, p.Backup)
		if got := g.bootedBy(); got != entry {
			t.Errorf("got the boot entry %s, want %s", got, entry)
		}
		if got := g.secret(); got != secret {
			t.Errorf("got the TPM secret %q, want %q", got, secret)
		}
		step("it runs on %s", p.Backup)
		must(t, b.Host(p.Primary).Start())
	}
}

// bootDisk creates a disk from which UEFI boots the test guest. It uses the Debian guest's boot loaders, which support
// secure boot.
const bootDisk = `set -e
cd /var/lib/libvirt/images
qemu-img dd -O raw bs=512 skip=2048 count=34816 if=` + lab.DebianDisk + ` of=loaders
truncate -s 64M u1.img
{ head -c 446 /dev/zero; printf '\200\376\377\377\357\376\377\377\000\010\000\000\000\370\001\000'; head -c 48 /dev/zero; printf '\125\252'; } | dd of=u1.img conv=notrunc status=none
disk=u1.img@@1M
mformat -i $disk -T 129024 -h 64 -s 32 ::
mmd -i $disk ::EFI ::EFI/BOOT ::EFI/debian
for f in BOOTX64.EFI grubx64.efi; do mcopy -i loaders ::EFI/BOOT/$f $f; mcopy -i $disk $f ::EFI/BOOT/$f; done
printf 'linux /vmlinuz %%s\ninitrd /initrd\nboot\n' '%s' > grub.cfg
mcopy -i $disk grub.cfg ::EFI/debian/
mcopy -i $disk /opt/hamgr/guest/vmlinuz /opt/hamgr/guest/initrd ::
rm loaders grub.cfg BOOTX64.EFI grubx64.efi`

// TestUEFIVariablesAreCheckpointed writes a variable while the guest is protected. The firmware caches variables in
// memory, so only a cold boot shows whether the flash has it after a failover.
func TestUEFIVariablesAreCheckpointed(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	onHost(t, b, "h1", fmt.Sprintf(bootDisk, image.CommandLine(image.NIC{IP: guestAddr + "/24"})))
	onHost(t, b, "h1", "virt-install --osinfo debian13 --name u1 --memory 384 --vcpus 1 --import --boot uefi "+
		"--disk /var/lib/libvirt/images/u1.img,format=raw --network bridge=br0 --noautoconsole")
	g := firmware{t, b}
	g.bootedBy()
	tell(t, b, "h1", "protect", "u1")
	p := protectedNow(t, b)
	g.prefer("00A0")
	onHost(t, b, "h1", "! grep 'UEFI variables from their file' /var/log/lab/hamgr.log")
	powerOff(t, b, p.Primary)
	protectedAfter(t, b, p.Generation)
	onHost(t, b, p.Backup, "hamgr stop --force u1 && hamgr start u1")
	if got := g.bootedBy(); got != "00A0" {
		t.Errorf("the firmware has booted entry %s, want 00A0", got)
	}
}

// TestStaleCopyHasFirmwareState changes a boot entry and a TPM secret of a guest that is protected with checkpoints.
// The replica then loses its memory, and the guest is booted from the stale copy.
func TestStaleCopyHasFirmwareState(t *testing.T) {
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	onHost(t, b, "h1", fmt.Sprintf(bootDisk, image.CommandLine(image.NIC{IP: guestAddr + "/24"})))
	onHost(t, b, "h1", "virt-install --osinfo debian13 --name u1 --memory 384 --vcpus 1 --import --boot uefi "+
		"--disk /var/lib/libvirt/images/u1.img,format=raw --network bridge=br0 --tpm emulator --noautoconsole")
	g := firmware{t, b}
	g.bootedBy()
	g.definePlace()
	tell(t, b, "h1", "protect", "u1", "--backup", "h2")
	protectedNow(t, b)
	g.prefer("00A0")
	g.keep("secret number 00")
	// The firmware state travels with the definition, so this edit shows when it has arrived.
	onHost(t, b, "h1", "virsh desc u1 --config --title changed")
	awaitOn(t, b, "h2", "grep -q changed "+replicaDisks+"/u1.*/*/hello")
	order(t, b, "h1", "solo", "u1", "--for", "1h")
	powerOff(t, b, "h1")
	until(t, b, func() error {
		_, err := b.Hamgr(t.Context(), "h3", "start", "--lose-newer-writes", "u1")
		return err
	})
	if entry, secret := g.bootedBy(), g.secret(); entry != "00A0" || secret != "secret number 00" {
		t.Errorf("got the boot entry %s and the secret %q, want those that the guest has written", entry, secret)
	}
}
