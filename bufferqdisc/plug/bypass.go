package plug

import (
	"fmt"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
)

// AddBypass puts a filter before the redirect, which accepts the packets that the shared memory selects. The notice
// socket sees packets before any filter does, so it gets the same test.
func (p *Port) AddBypass(shared map[string]*ebpf.Map) error {
	var programs struct {
		Tap    *ebpf.Program `ebpf:"plug_bypass"`
		Notice *ebpf.Program `ebpf:"plug_notice"`
	}
	if err := bpf.Load(&programs, bpf.Config{}, shared); err != nil {
		return err
	}
	defer programs.Notice.Close()
	p.bypass.Close()
	p.bypass = programs.Tap
	if err := p.attachBypass(); err != nil {
		return err
	}
	if err := unix.SetsockoptInt(p.notice, unix.SOL_SOCKET, unix.SO_ATTACH_BPF, programs.Notice.FD()); err != nil {
		return fmt.Errorf("filter the packet socket of %s: %w", p.tap.Name, err)
	}
	return nil
}

// attachBypass gives the filter the buffer's name, so that every release removes it with the buffer.
func (p *Port) attachBypass() error {
	if p.bypass == nil {
		return nil
	}
	return p.tap.Attach(hook.Buffer, p.bypass)
}
