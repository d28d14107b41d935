package steer

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"
)

// These types are those of steer.c, which says what is in them.
type (
	name struct {
		Addr  [2][16]uint8
		Port  [2][2]uint8
		Proto uint8
		Pad   [3]uint8
	}
	record struct {
		Last                    uint64
		Began                   uint32
		Owner, Flags, Slot, Pad uint8
	}
	message struct {
		Addr     [16]uint8
		Tap, Pad uint32
	}
	state struct {
		Owner, Prev                      [Slots]uint8
		Hidden, Asleep, Member, Informed uint8
		Group                            [4]uint8
		Silent                           uint64
	}
	packets   struct{ Direct, Detoured, Dropped uint64 }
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
	closed   = 1 << iota // a FIN or RST came
	byGuest              // the guest began it, in a slot of another member: nobody there waits for its end
	answered             // the guest has sent a packet of it: it does not drop them all
	begun                // the guest has sent its first one
)

// maps are the kernel's tables of a guest. The programs of all its taps use the same.
type maps struct {
	seen  *ebpf.Map // name to record
	young *ebpf.Map // the same, of flows that had one packet so far, or are no more than SYNs
	frags *ebpf.Map // a name with the identification instead of the ports, to the ports
	said  *ebpf.Map // message: the guest says it has the address
	asked *ebpf.Map // message: a hidden guest asks for it, to the address that it asks from
	state *ebpf.Map
	count *ebpf.Map // packets
}

// flowsMost is as many as Linux's own connection tracking has room for on a host with much memory.
const flowsMost = 1 << 18

func (m *maps) all() map[string]**ebpf.Map {
	return map[string]**ebpf.Map{"hamgr_seen": &m.seen, "hamgr_young": &m.young, "hamgr_frags": &m.frags, "hamgr_said": &m.said,
		"hamgr_asked": &m.asked, "hamgr_state": &m.state, "hamgr_count": &m.count}
}

// newMaps makes empty ones. They forget the flow that was silent for longest when there are more.
func newMaps(flows uint32) (m *maps, err error) {
	spec, err := ebpf.LoadCollectionSpecFromReader(bytes.NewReader(compiled))
	if err != nil {
		return nil, err
	}
	spec.Maps["hamgr_seen"].MaxEntries, spec.Maps["hamgr_young"].MaxEntries = flows, flows/4
	m = &maps{}
	for name, to := range m.all() {
		if *to, err = ebpf.NewMap(spec.Maps[name]); err != nil {
			return nil, errors.Join(fmt.Errorf("table of flows (needs CAP_BPF and Linux 5.12): %w", err), m.close())
		}
	}
	return m, nil
}

// mapsOf finds the tables that a program uses.
func mapsOf(id ebpf.ProgramID) (m *maps, err error) {
	m = &maps{}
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
	all := m.all()
	for _, id := range ids {
		one, err := ebpf.NewMapFromID(id)
		if err != nil {
			return m, err
		}
		i, err := one.Info()
		if err != nil || all[i.Name] == nil {
			one.Close()
			continue // the one that is missing is named below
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

// close ends this process's use of the tables, not that of the programs.
func (m *maps) close() error {
	var errs []error
	for _, one := range m.all() {
		errs = append(errs, (*one).Close()) // may be nil
	}
	return errors.Join(errs...)
}

func (m *maps) read() (s state, err error) {
	if err = m.state.Lookup(uint32(0), &s); err != nil {
		err = fmt.Errorf("read the flow distribution: %w", err)
	}
	return s, err
}

// set writes all at once: every tap's program goes by it from the next packet on.
func (m *maps) set(member int, group [4]uint8, s Split) error {
	v := state{Owner: s.Owner, Prev: s.Prev, Member: uint8(member), Group: group, Silent: uint64(s.Silent)}
	if s.Hidden {
		v.Hidden = 1
	}
	if s.Asleep {
		v.Asleep = 1
	}
	if s.Informed {
		v.Informed = 1
	}
	if err := m.state.Put(uint32(0), v); err != nil {
		return fmt.Errorf("write the flow distribution: %w", err)
	}
	return nil
}

// now is the clock of bpf_ktime_get_coarse_ns (Linux 5.11).
func now() uint64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC_COARSE, &t) // cannot fail for a clock that there is
	return uint64(t.Nano())
}
