package steer

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
)

// The compiled programs are kept beside steer.c, so that nobody needs a compiler to build hamgr. "go generate" makes them again.
//
//go:generate sh ../internal/bpf/compile.sh steer -g
//go:embed steer.o
var compiled []byte

// pair is the programs of a tap.
type pair struct {
	ToGuest   *ebpf.Program `ebpf:"to_guest"`
	FromGuest *ebpf.Program `ebpf:"from_guest"`
}

func (p pair) Close() error { return errors.Join(p.ToGuest.Close(), p.FromGuest.Close()) }

// Detour begins the source address of a frame that another member's host has sent on. So no switch learns a client's address at
// that host's port. The fifth byte is the host's, the last one says what the next host is to do.
var Detour = [4]byte{0x02, 'h', 'a', 's'}

// attachment is a tap of a guest, with what its programs need to know.
type attachment struct {
	Guest
	NIC
	maps   *maps
	tap    int
	bridge int // frames for other members leave by it
}

// load makes the programs of a tap.
func load(a attachment) (p pair, err error) {
	spec, err := ebpf.LoadCollectionSpecFromReader(bytes.NewReader(compiled))
	if err != nil {
		return p, err
	}
	tap := tapConfig{
		LinkLocal: linkLocal(a.MAC), SentOn: [6]byte{4: a.Host}, Members: uint8(len(a.Members)), Member: uint8(a.Member),
		Index: uint32(a.tap), Bridge: uint32(a.bridge), Ended: uint64(ended), ByClient: a.ByClient, Divided: a.Divided, HasOwn: len(a.Own) > 0,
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
	for name, one := range a.maps.all() {
		tables[name], spec.Maps[name].MaxEntries = *one, (*one).MaxEntries()
	}
	if err := spec.LoadAndAssign(&p, &ebpf.CollectionOptions{MapReplacements: tables}); err != nil {
		return p, fmt.Errorf("load a BPF program (needs CAP_BPF, Linux 5.12 and cls_bpf): %w", err)
	}
	return p, nil
}
