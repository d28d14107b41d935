package steer

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// These types mirror the C structs in steer.c, which documents their fields.
type (
	// flowKey identifies a flow.
	flowKey struct {
		Addr  [2][16]uint8
		Port  [2][2]uint8
		Proto uint8
		Pad   [3]uint8
	}
	// record is the state of a flow.
	record struct {
		Last                    uint64
		Began                   uint32
		Owner, Flags, Slot, Pad uint8
	}
	// tapAddress is an address that a guest has claimed or asked for on a tap.
	tapAddress struct {
		Addr     [16]uint8
		Tap, Pad uint32
	}
	// state is the kernel's form of Split.
	state struct {
		Owner, Prev    [Slots]uint8
		Hidden, Asleep bool
		Member         uint8
		Informed       bool
		Group          [4]uint8
		Silent         uint64
	}
	// packets holds the counters that Tables.Packets returns.
	packets struct{ Direct, Detoured, Dropped uint64 }
	// tapConfig is the constant configuration of one tap's programs (struct tap).
	tapConfig struct {
		Mac                       [MaxMembers][8]uint8
		LinkLocal                 [16]uint8
		SentOn                    [6]uint8
		Members, Member           uint8
		Index, Bridge             uint32
		Ended                     uint64
		ByClient, Divided, HasOwn bool
		Pad                       [5]uint8
	}
)

// The flags of a record.
const (
	closed   = 1 << iota // a FIN or RST was seen
	byGuest              // the guest started the flow, in a slot that another member owns
	answered             // the guest has sent a packet of the flow
	begun                // the guest sent the flow's first packet
)

// bpfMaps are the BPF maps of a guest, which the programs of all its taps share.
type bpfMaps struct {
	seen  *ebpf.Map // established flows, from flowKey to record
	young *ebpf.Map // like seen, for flows that have had only one packet, or only SYNs
	frags *ebpf.Map // the ports of fragmented packets, by addresses and IP identification
	said  *ebpf.Map // addresses that the guest has claimed
	asked *ebpf.Map // addresses that a hidden guest has asked for, with the source address of the request
	state *ebpf.Map // a single state
	count *ebpf.Map // a single packets
}

// maxFlows matches the size of Linux's connection tracking table on a host with much memory.
const maxFlows = 1 << 18

// byName returns the fields of m by the names of their maps in the kernel.
func (m *bpfMaps) byName() map[string]**ebpf.Map {
	return map[string]**ebpf.Map{
		"hamgr_seen": &m.seen, "hamgr_young": &m.young, "hamgr_frags": &m.frags, "hamgr_said": &m.said,
		"hamgr_asked": &m.asked, "hamgr_state": &m.state, "hamgr_count": &m.count,
	}
}

// newMaps creates empty maps for the given number of flows. A full map evicts its least recently used flow.
func newMaps(flows uint32) (m *bpfMaps, err error) {
	spec, err := ebpf.LoadCollectionSpecFromReader(bytes.NewReader(compiled))
	if err != nil {
		return nil, err
	}
	spec.Maps["hamgr_seen"].MaxEntries, spec.Maps["hamgr_young"].MaxEntries = flows, flows/4
	m = &bpfMaps{}
	for name, to := range m.byName() {
		if *to, err = ebpf.NewMap(spec.Maps[name]); err != nil {
			return nil, errors.Join(fmt.Errorf("table of flows (needs CAP_BPF and Linux 5.12): %w", err), m.close())
		}
	}
	return m, nil
}

// mapsOf opens the maps that a loaded program uses.
func mapsOf(id ebpf.ProgramID) (m *bpfMaps, err error) {
	m = &bpfMaps{}
	defer func() {
		if err != nil {
			err = errors.Join(err, m.close())
		}
	}()

	p, err := ebpf.NewProgramFromID(id)
	if err != nil {
		return m, fmt.Errorf("BPF program %d (needs CAP_SYS_ADMIN): %w", id, err)
	}
	defer p.Close()

	info, err := p.Info()
	if err != nil {
		return m, err
	}
	ids, _ := info.MapIDs()
	all := m.byName()
	for _, id := range ids {
		one, err := ebpf.NewMapFromID(id)
		if err != nil {
			return m, err
		}
		i, err := one.Info()
		if err != nil || all[i.Name] == nil {
			one.Close()
			continue // a missing map is reported below
		}
		*all[i.Name] = one
	}

	for name, one := range all {
		if *one == nil {
			return m, fmt.Errorf("BPF program %d has no table %s: it was created by another version of hamgr", id, name)
		}
	}
	return m, nil
}

// close releases this process's references to the maps. The programs keep theirs.
func (m *bpfMaps) close() (err error) {
	for _, one := range m.byName() {
		err = errors.Join(err, (*one).Close()) // Close accepts a nil map
	}
	return err
}

func (m *bpfMaps) read() (s state, err error) {
	if err = m.state.Lookup(uint32(0), &s); err != nil {
		err = fmt.Errorf("read the flow distribution: %w", err)
	}
	return s, err
}

// set replaces the flow distribution with a single write. All taps use it from their next packet on.
func (m *bpfMaps) set(member int, group [4]uint8, s Split) error {
	v := state{
		Owner: s.Owner, Prev: s.Prev, Member: uint8(member), Group: group, Silent: uint64(s.Silent),
		Hidden: s.Hidden, Asleep: s.Asleep, Informed: s.Informed,
	}
	if err := m.state.Put(uint32(0), v); err != nil {
		return fmt.Errorf("write the flow distribution: %w", err)
	}
	return nil
}

// coarseNow reads the clock of bpf_ktime_get_coarse_ns (Linux 5.11), in nanoseconds.
func coarseNow() uint64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC_COARSE, &t) // cannot fail for a valid clock
	return uint64(t.Nano())
}
