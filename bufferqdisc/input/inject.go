package input

import (
	"crypto/rand"
	"fmt"
	"io"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/bufferqdisc/internal/tapdev"
	"github.com/hamgr/hamgr/internal/rtnl"
)

const injectorPrefix = "hj"

// injector sends frames to a temporary device, whose filter redirects them to the ingress of a guest's tap.
type injector struct {
	device *tapdev.Device
	socket int
}

// Inject returns a writer of Ethernet frames that enter the host at a tap, as if its guest had sent them. They are
// subject to the guest's output buffer and gate, and to the VLANs and rules of its bridge port.
func Inject(tap string) (io.WriteCloser, error) {
	h, err := rtnl.Open()
	if err != nil {
		return nil, err
	}
	defer h.Close()

	link, err := h.LinkByName(tap)
	if err != nil {
		return nil, fmt.Errorf("look up %s: %w", tap, err)
	}
	redirect, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.SchedCLS, License: "Apache-2.0",
		Instructions: asm.Instructions{
			asm.Mov.Imm(asm.R1, int32(link.Attrs().Index)), asm.Mov.Imm(asm.R2, unix.BPF_F_INGRESS),
			asm.FnRedirect.Call(), asm.Return(),
		},
	})
	if err != nil {
		return nil, fmt.Errorf("load a BPF program: %w", err)
	}
	defer redirect.Close()

	device, err := tapdev.Open(h, hook.DeviceName(injectorPrefix, rand.Text()), 1)
	if err != nil {
		return nil, err
	}
	if err := hook.On(h, device.Link()).AttachInput(redirect); err != nil {
		device.Close()
		return nil, err
	}

	socket, err := sendSocket(device.Index, toFilters)
	if err != nil {
		device.Close()
		return nil, err
	}
	return injector{device, socket}, nil
}

func (i injector) Write(frame []byte) (int, error) {
	if _, err := unix.Write(i.socket, slices.Concat(noOffload[:], frame)); err != nil {
		return 0, err
	}
	return len(frame), nil
}

func (i injector) Close() error {
	i.device.Close()
	return unix.Close(i.socket)
}
