// Package bpf is what the BPF programs of the buffer, the gate and the input handler have in common: the programs themselves (taps.c), memory
// that they share with this process, and a clock that both can read.
package bpf

import (
	"bytes"
	"crypto/rand"
	_ "embed"
	"encoding/binary"
	"fmt"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// What a program returns about a packet: TC_ACT_* of include/uapi/linux/pkt_cls.h.
const (
	Continue = -1 // the next filter decides, as if this one were not there
	Drop     = 2
)

// The compiled programs are kept beside their source, so that nobody needs a compiler to build hamgr. "go generate" makes them again.
//
//go:generate sh compile.sh taps
//go:embed taps.o
var taps []byte

// Config is what programs are told when they are loaded; taps.c says what the fields mean.
type Config struct {
	Mark, Hold, Target uint32
	Backup             [16]byte
	_                  uint32
	MAC                [8]byte
}

const needs = "load a BPF program (needs CAP_BPF, Linux 5.12 and cls_bpf): %w"

// Load gives programs of taps.c to the kernel, one for each field of the struct at to (ebpf.CollectionSpec.LoadAndAssign). They use this memory
// (Memory.Shared). The kernel keeps both for as long as a filter uses them; the caller closes the programs.
func Load(to any, c Config, shared map[string]*ebpf.Map) error {
	spec, err := ebpf.LoadCollectionSpecFromReader(bytes.NewReader(taps))
	if err == nil {
		err = spec.Variables["config"].Set(c)
	}
	if err == nil {
		err = spec.LoadAndAssign(to, &ebpf.CollectionOptions{MapReplacements: shared})
	}
	if err != nil {
		return fmt.Errorf(needs, err)
	}
	return nil
}

// NewMark is one that no other packet has. It is never 0, which packets without a mark have.
func NewMark() uint32 {
	var b [4]byte
	rand.Read(b[:]) // never fails (crypto/rand)
	return binary.NativeEndian.Uint32(b[:]) | 1
}

// Always is a program that returns the same about each packet.
func Always(verdict int32) (*ebpf.Program, error) {
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{
		Type: ebpf.SchedCLS, Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, verdict), asm.Return()}, License: "Apache-2.0",
	})
	if err != nil {
		return nil, fmt.Errorf(needs, err)
	}
	return p, nil
}
