package relay

import (
	"maps"

	"github.com/cilium/ebpf"

	"github.com/hamgr/hamgr/bufferqdisc/internal/bpf"
	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
)

// AddBypass replaces the tap's filter with one that accepts the packets that the shared memory selects.
func (p *Port) AddBypass(shared map[string]*ebpf.Map) error {
	var program struct {
		Hold *ebpf.Program `ebpf:"relay_bypass"`
	}
	memory := p.memory.Shared()
	maps.Copy(memory, shared)
	if err := bpf.Load(&program, p.config, memory); err != nil {
		return err
	}
	p.program.Hold.Close()
	p.program.Hold = program.Hold
	if holds, err := p.tap.Has(hook.Buffer); err != nil || !holds {
		return err
	}
	return p.tap.Attach(hook.Buffer, program.Hold)
}
