package testbed

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/lab"
)

const guestAddr = "10.78.0.201"

// G1 is the guest that most tests use.
func G1(memoryMiB uint) image.Guest {
	return image.Guest{
		Name: "g1", MemoryMiB: memoryMiB, MAC: "52:54:00:78:00:01", IP: guestAddr + "/24", IP6: "fd78::201/64",
	}
}

// StartGuest defines and starts g1 on a host and waits until its ledger answers.
func (b *Bed) StartGuest(ctx context.Context, host string, memoryMiB uint) error {
	if err := b.Start(ctx, host, b.g1(memoryMiB)); err != nil || !b.ownKernels() {
		return err
	}
	return b.waitLedger(ctx)
}

// waitLedger waits until g1 accepts a connection. It answers pings while it is still booting, and on slow hosts its
// QEMU can then be too busy to respond to hamgr.
func (b *Bed) waitLedger(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, b.patience*time.Minute)
	defer cancel()
	for {
		conn, err := b.dialFromClient(ctx, "tcp", guestAddr+":7000")
		if err == nil {
			return conn.Close()
		}
		if ctx.Err() != nil {
			return fmt.Errorf("wait for the guest's ledger: %w", err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// g1 returns G1 with the domain type that these hosts need.
func (b *Bed) g1(memoryMiB uint) image.Guest {
	g := G1(memoryMiB)
	if b.kind == lab.KVM {
		g.Type = "kvm"
	}
	return g
}

// WriteDomain shows a guest's definition to the hosts, as /opt/hamgr/guest/NAME.xml.
func (b *Bed) WriteDomain(g image.Guest) error {
	g.Dir = "/opt/hamgr/guest"
	if b.devKVM {
		g.Type = "kvm"
	}
	runnotes.Addf("guest: %s, %d MiB, %d disks", g.Name, g.MemoryMiB, len(g.Disks))
	xml, err := g.XML()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(b.Out, "guest", g.Name+".xml"), []byte(xml), 0o644)
}

// Start defines and starts a guest on a host and waits until it answers at its IPv4 address.
func (b *Bed) Start(ctx context.Context, host string, g image.Guest) error {
	if err := b.WriteDomain(g); err != nil {
		return err
	}
	if err := b.makeDisks(ctx, host, g); err != nil {
		return err
	}
	h := b.Host(host)
	if _, err := h.Exec(ctx, "virsh", "-q", "define", "/opt/hamgr/guest/"+g.Name+".xml"); err != nil {
		return err
	}
	if b.restores(g) {
		ctx, cancel := context.WithTimeout(ctx, resumeLimit)
		defer cancel()
		return b.resume(ctx, host, g)
	}
	return b.boot(ctx, host, g)
}

// boot starts a defined guest, and waits until it responds.
func (b *Bed) boot(ctx context.Context, host string, g image.Guest) error {
	if _, err := b.Host(host).Exec(ctx, "virsh", "-q", "start", g.Name); err != nil || g.Bare {
		return err
	}
	return b.WaitPing(ctx, addressOf(g))
}

func addressOf(g image.Guest) string {
	addr, _, _ := strings.Cut(g.IP, "/")
	return addr
}

// makeDisks gives a host the guest's disks, which are empty.
func (b *Bed) makeDisks(ctx context.Context, host string, g image.Guest) error {
	made, wanted, err := g.MakeDisks(filepath.Join(b.Out, "guest"))
	if err != nil {
		return err
	}
	for i, file := range made {
		// An earlier guest of an older release may have left the dangling link of a set-aside image.
		if _, err := b.Run(ctx, host, `[ -e "$1" ] || rm -f "$1"`, wanted[i]); err != nil {
			return err
		}
		command := []string{"cp", "--sparse=always", "/opt/hamgr/guest/" + file, wanted[i]}
		// An old file's attributes may say that libvirt uses it. They outlive a power cut of a container, which has no
		// boot time of its own, and libvirt then refuses the owner that the archive gives the file.
		if b.restores(g) {
			command = append(command, "--remove-destination")
		}
		if _, err := b.Host(host).Exec(ctx, command...); err != nil {
			return err
		}
	}
	return nil
}

// WaitPing waits until a guest answers the client.
func (b *Bed) WaitPing(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, b.patience*5*time.Minute)
	defer cancel()
	for {
		if _, err := b.Host("client").Exec(ctx, "ping", "-c1", "-W1", addr); err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("the guest does not answer; see %s/logs", b.Out)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
