package testbed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// accelVariable selects how guests run. The Makefile sets it from ACCEL.
const accelVariable = "HAMGR_TEST_ACCEL"

// kvmBootLimit is how long the small guest may take to boot with KVM. It needs a few seconds if KVM works.
const kvmBootLimit = 20 * time.Second

// ErrNoKVM means that ACCEL=kvm was requested, but cannot be used.
var ErrNoKVM = errors.New("cannot use ACCEL=kvm")

// Accel returns the requested accelerator: "tcg" (emulation, the default) or "kvm".
func Accel() string { return cmp.Or(os.Getenv(accelVariable), "tcg") }

// wantsKVM reports whether guests should use this machine's KVM. It runs the checks that need no lab.
func wantsKVM(kind lab.Kind) (bool, error) {
	switch {
	case Accel() == "tcg":
		return false, nil
	case Accel() != "kvm":
		return false, fmt.Errorf("unknown accelerator ACCEL=%q; use kvm or tcg", Accel())
	case kind == lab.UML || kind == lab.KVM:
		return false, fmt.Errorf("%w: HOSTS=%s has kernels of its own, which cannot use this machine's KVM",
			ErrNoKVM, kind)
	}
	device, err := os.OpenFile("/dev/kvm", os.O_RDWR, 0)
	if err != nil {
		return false, fmt.Errorf("%w: %w; enable virtualization in the firmware, or omit ACCEL to emulate the guests",
			ErrNoKVM, err)
	}
	return true, device.Close()
}

// probeKVM boots a small guest, and removes it again. Some virtual machines have a /dev/kvm that creates guests but
// cannot run Linux in them.
func (b *Bed) probeKVM(ctx context.Context) error {
	const (
		name    = "kvm-probe"
		address = "10.78.0.250"
		advice  = "omit ACCEL to emulate the guests"
	)

	host := b.Host("h1")
	if err := host.Ready(ctx); err != nil {
		return err
	}
	if err := b.WriteDomain(image.Guest{Name: name, MemoryMiB: 128, IP: address + "/24"}); err != nil {
		return err
	}
	if _, err := host.Exec(ctx, "virsh", "-q", "create", "/opt/hamgr/guest/"+name+".xml"); err != nil {
		return fmt.Errorf("%w: libvirt cannot start a guest with KVM on this machine; %s: %w", ErrNoKVM, advice, err)
	}

	boot, cancel := context.WithTimeout(ctx, kvmBootLimit)
	defer cancel()
	if b.WaitPing(boot, address) == nil {
		_, err := host.Exec(ctx, "virsh", "-q", "destroy", name)
		return err
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}

	state, _ := host.Exec(ctx, "virsh", "-q", "domstate", "--reason", name) // This fails if the guest has exited.
	return fmt.Errorf("%w: KVM on this machine did not boot the test guest within %v, which is common with nested "+
		"virtualization; %s\n  guest state: %s\n  console: %s", ErrNoKVM, kvmBootLimit, advice,
		cmp.Or(strings.TrimSpace(state), "exited"), filepath.Join(b.Out, "logs", "h1", name+"-console.log"))
}
