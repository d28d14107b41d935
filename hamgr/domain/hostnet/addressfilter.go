package hostnet

import (
	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// recordSources returns a socket filter that updates lastUsed, and passes no frame to the socket. An address that is
// the source of a frame for the guest is now in use elsewhere, so announcing it would divert another machine's traffic.
func recordSources(lastUsed *ebpf.Map) *ebpf.ProgramSpec {
	const packetType, hasVLAN, vlanTag, device = 4, 20, 24, 40 // offsets in struct __sk_buff
	const key, value = -24, -8                                 // offsets on the stack
	const frame, tmp, stack = asm.R6, asm.R0, asm.RFP
	return &ebpf.ProgramSpec{Type: ebpf.SocketFilter, License: "Apache-2.0", Instructions: asm.Instructions{
		asm.Mov.Reg(frame, asm.R1), // key.MAC
		asm.Mov.Imm(asm.R2, sourceOffset), asm.Mov.Reg(asm.R3, stack), asm.Add.Imm(asm.R3, key), asm.Mov.Imm(asm.R4, 6),
		asm.FnSkbLoadBytes.Call(),
		asm.LoadMem(tmp, frame, vlanTag, asm.Word), asm.And.Imm(tmp, 0xfff), // key.VLAN
		asm.LoadMem(asm.R1, frame, hasVLAN, asm.Word), asm.Mul.Reg(tmp, asm.R1),
		asm.StoreMem(stack, key+6, tmp, asm.Half),
		asm.LoadMem(tmp, frame, device, asm.Word), asm.StoreMem(stack, key+8, tmp, asm.Word), // key.Tap

		asm.Mov.Imm(asm.R7, 0), // the value
		asm.LoadMem(tmp, frame, packetType, asm.Word), asm.JEq.Imm(tmp, unix.PACKET_OUTGOING, "lookup"),
		asm.FnKtimeGetNs.Call(), asm.Mov.Reg(asm.R7, tmp),

		asm.LoadMapPtr(asm.R1, lastUsed.FD()).WithSymbol("lookup"),
		asm.Mov.Reg(asm.R2, stack), asm.Add.Imm(asm.R2, key),
		asm.FnMapLookupElem.Call(), asm.JEq.Imm(tmp, 0, "add"),
		asm.StoreMem(tmp, 0, asm.R7, asm.DWord), asm.Ja.Label("done"),

		asm.JEq.Imm(asm.R7, 0, "done").WithSymbol("add"), asm.StoreMem(stack, value, asm.R7, asm.DWord),
		asm.LoadMapPtr(asm.R1, lastUsed.FD()), asm.Mov.Reg(asm.R2, stack), asm.Add.Imm(asm.R2, key),
		asm.Mov.Reg(asm.R3, stack), asm.Add.Imm(asm.R3, value), asm.Mov.Imm(asm.R4, unix.BPF_ANY),
		asm.FnMapUpdateElem.Call(),
		asm.Mov.Imm(tmp, 0).WithSymbol("done"), asm.Return(),
	}}
}
