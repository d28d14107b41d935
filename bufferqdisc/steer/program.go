package steer

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
)

// compiled is the object file of steer.c. It is checked in, so that building hamgr needs no BPF compiler. Run "go
// generate" to rebuild it.
//
//go:generate sh ../internal/bpf/compile.sh steer -g
//go:embed steer.o
var compiled []byte

// programs are the two BPF programs of a tap.
type programs struct {
	ToGuest   *ebpf.Program `ebpf:"to_guest"`
	FromGuest *ebpf.Program `ebpf:"from_guest"`
}

func (p programs) Close() error { return errors.Join(p.ToGuest.Close(), p.FromGuest.Close()) }

// Detour is the prefix of the source MAC of frames that a host forwards to another member. Replacing the source keeps
// switches from learning the client's MAC on that host's port. The fifth byte is Guest.Host, and the sixth tells the
// receiving host whether it may forward the frame again.
var Detour = [4]byte{0x02, 'h', 'a', 's'}

// attachment is the configuration for the programs of one tap.
type attachment struct {
	Guest
	NIC
	maps   *bpfMaps
	tap    int // interface index
	bridge int // interface index of the bridge through which frames are forwarded
}

// load configures the programs for a tap and loads them into the kernel.
func load(a attachment) (p programs, err error) {
	spec, err := ebpf.LoadCollectionSpecFromReader(bytes.NewReader(compiled))
	if err != nil {
		return p, err
	}
	tap := tapConfig{
		LinkLocal: linkLocal(a.MAC), SentOn: [6]byte{4: a.Host},
		Members: uint8(len(a.Members)), Member: uint8(a.Member), Index: uint32(a.tap), Bridge: uint32(a.bridge),
		Ended: uint64(closeLinger), ByClient: a.ByClient, Divided: a.Divided, HasOwn: len(a.Own) > 0,
	}

	copy(tap.SentOn[:], Detour[:])
	for i, mac := range a.Members {
		copy(tap.Mac[i][:], mac)
	}
	if err := spec.Variables["config"].Set(tap); err != nil {
		return p, err
	}

	for _, own := range a.Own {
		spec.Maps["own"].Contents = append(spec.Maps["own"].Contents, ebpf.MapKV{Key: bytesOf(own), Value: uint8(0)})
	}
	spec.Maps["own"].MaxEntries = uint32(max(1, len(a.Own)))
	tables := map[string]*ebpf.Map{}
	for name, one := range a.maps.byName() {
		tables[name] = *one
		spec.Maps[name].MaxEntries = (*one).MaxEntries()
	}

	if err := spec.LoadAndAssign(&p, &ebpf.CollectionOptions{MapReplacements: tables}); err != nil {
		return p, fmt.Errorf("load a BPF program (needs CAP_BPF, Linux 5.12 and cls_bpf): %w", err)
	}
	return p, nil
}
