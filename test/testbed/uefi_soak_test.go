//go:build soak

package testbed

import (
	"encoding/binary"
	"encoding/hex"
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
			order(t, b, b.awake(t), "failover", "u1")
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

// firmware accesses the guest's UEFI variables and its TPM.
type firmware struct {
	*testing.T
	*Bed
}

// ask repeats a request until the guest has booted.
func (g firmware) ask(path string) []byte {
	g.Helper()
	var text string
	g.askAgain(g.T, path, &text)
	data, err := hex.DecodeString(text)
	must(g, err)
	return data
}

const attributes = 4 // bytes before a variable's data

func (g firmware) bootedBy() string {
	g.Helper()
	return fmt.Sprintf("%04X", binary.LittleEndian.Uint16(g.ask("/variable?name=BootCurrent")[attributes:]))
}

// prefer copies the current boot entry, and puts the copy first in the boot order.
func (g firmware) prefer(entry string) {
	g.Helper()
	g.ask(fmt.Sprintf("/variable?name=Boot%s&value=%x", entry, g.ask("/variable?name=Boot"+g.bootedBy())))
	order := g.ask("/variable?name=BootOrder")
	g.ask(fmt.Sprintf("/variable?name=BootOrder&value=%x%s%s%x", order[:attributes], entry[2:], entry[:2], order[attributes:]))
}

// The following TPM 2.0 commands (library, part 3) use an NV index of 16 bytes, which its owner may read and write.
const (
	tpmOwner  = "40000001"
	tpmPlace  = "01500001"
	tpmNoAuth = "00000009400000090000000000"

	tpmDefined = 0x14c
)

// command returns the parameters of the TPM's response. A late response causes a retry, so done is the code that the
// TPM returns if it has already executed the command.
func (g firmware) command(code, rest string, done uint32) []byte {
	g.Helper()
	a := g.ask(fmt.Sprintf("/tpm?command=8002%08x%s%s", 10+len(rest)/2, code, rest))
	if done != 0 && len(a) == 10 && binary.BigEndian.Uint32(a[6:]) == done {
		return nil
	}
	if len(a) < 14 || binary.BigEndian.Uint32(a[6:]) != 0 {
		g.Fatalf("the TPM answers command %s with %x", code, a)
	}
	return a[14:]
}

func (g firmware) definePlace() {
	g.Helper()
	g.command("0000012a", tpmOwner+tpmNoAuth+"0000"+"000e"+tpmPlace+"000b"+"02060006"+"0000"+"0010", tpmDefined)
}

func (g firmware) keep(secret string) {
	g.Helper()
	g.command("00000137", tpmOwner+tpmPlace+tpmNoAuth+fmt.Sprintf("0010%x0000", secret), 0)
}

func (g firmware) secret() string {
	g.Helper()
	return string(g.command("0000014e", tpmOwner+tpmPlace+tpmNoAuth+"00100000", 0)[2:18])
}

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
