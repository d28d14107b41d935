package steer

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/cilium/ebpf"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc/internal/hook"
	"github.com/hamgr/hamgr/internal/rtnl"
)

// Tables are what the kernel keeps for one guest. Any goroutine may use them.
type Tables struct {
	maps   *maps
	member int
	group  [4]uint8
	taps   map[uint32]string
}

// Open finds the tables of a guest that has programs at its taps. ErrNone: it has none.
func Open(taps []string) (*Tables, error) {
	h, err := rtnl.Open()
	if err != nil {
		return nil, err
	}
	defer h.Close()
	t := &Tables{taps: map[uint32]string{}}
	var there []*hook.Tap
	for _, name := range taps {
		tap, err := hook.Left(h, name)
		if err != nil {
			return nil, err
		}
		if tap != nil {
			there, t.taps[uint32(tap.Index)] = append(there, tap), name
		}
	}
	if t.maps, err = find(there); err != nil {
		return nil, err
	}
	s, err := t.maps.read()
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	t.member, t.group = int(s.Member), s.Group
	return t, nil
}

// Member is the number of the guest whose tables they are.
func (t *Tables) Member() int { return t.member }

// Close ends the use of the tables by this process. The programs go on.
func (t *Tables) Close() error { return t.maps.close() }

// Split is what the programs go by.
func (t *Tables) Split() (Split, error) {
	s, err := t.maps.read()
	return Split{Owner: s.Owner, Prev: s.Prev, Hidden: s.Hidden != 0, Informed: s.Informed != 0, Asleep: s.Asleep != 0, Silent: time.Duration(s.Silent)}, err
}

// Set changes it for all taps with one write.
func (t *Tables) Set(s Split) error {
	if err := s.check(); err != nil {
		return err
	}
	return t.maps.set(t.member, t.group, s)
}

// ended is how long a flow counts after a FIN or RST, and one that is no more than a SYN. A connection whose packets the guest drops does not count: it was
// lost with another member, and its client may try for hours.
const ended = 5 * time.Second

// Flows lists the flows of this member that had a packet within the time of idle. A backup has to know all of them; once it does, those
// that had a packet since it was told last.
func (t *Tables) Flows(idle time.Duration) (list []Known, err error) {
	at := now()
	err = t.each(t.member, idle, at, func(n name, r record) { list = append(list, r.known(n, at)) })
	return list, err
}

// Old lists those whose slot has another owner now, without those that the guest began itself since then. When there are none,
// nobody misses this member.
func (t *Tables) Old(idle time.Duration) (list []Known, err error) {
	s, err := t.Split()
	if err != nil {
		return nil, err
	}
	at := now()
	err = t.each(t.member, idle, at, func(n name, r record) {
		if int(s.Owner[r.Slot%Slots]) != t.member && r.Flags&byGuest == 0 {
			list = append(list, r.known(n, at))
		}
	})
	return list, err
}

// Counts is how many flows this member serves.
func (t *Tables) Counts(idle time.Duration) (flows int, err error) {
	err = t.each(t.member, idle, now(), func(name, record) { flows++ })
	return flows, err
}

const batch = 4096

// each calls do for the flows of a member that are no longer idle than that.
func (t *Tables) each(member int, idle time.Duration, now uint64, do func(name, record)) error {
	return t.records(func(n name, r record, young bool) {
		limit := idle
		if young = young && n.Proto == unix.IPPROTO_TCP; r.Flags&closed != 0 || young {
			limit = min(idle, ended)
		}
		if young && member == t.member && r.Flags&answered == 0 {
			return
		}
		if int(r.Owner) == member && r.idle(now) <= limit {
			do(n, r)
		}
	})
}

// records lists both tables. A flow that changes its table meanwhile may come twice or not at all.
func (t *Tables) records(do func(n name, r record, young bool)) error {
	keys, values := make([]name, batch), make([]record, batch)
	for _, m := range []*ebpf.Map{t.maps.young, t.maps.seen} {
		var cursor ebpf.MapBatchCursor
		for {
			n, err := m.BatchLookup(&cursor, keys, values, nil)
			if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) { // that is the end
				return fmt.Errorf("list flows: %w", err)
			}
			for i, r := range values[:n] {
				do(keys[i], r, m == t.maps.young)
			}
			if err != nil {
				break
			}
		}
	}
	return nil
}

// Answers counts the flows that began at this member within a time, and not in this moment: those of which the guest has sent or passed on something, and those
// whose packets it drops.
func (t *Tables) Answers(within time.Duration) (taken, refused int, err error) {
	const moment = 2
	at := now()
	err = t.records(func(_ name, r record, _ bool) {
		age := int64(at/1e9) - int64(r.Began)
		if int(r.Owner) != t.member || r.Flags&begun != 0 || age < moment || age > int64(within/time.Second) {
			return
		}
		if r.Flags&answered != 0 {
			taken++
		} else {
			refused++
		}
	})
	return taken, refused, err
}

// Know tells this host that a member has the state of some flows.
func (t *Tables) Know(flows []Known, member int) error {
	at := now()
	for some := range slices.Chunk(flows, batch) {
		keys, values := make([]name, len(some)), make([]record, len(some))
		for i, k := range some {
			keys[i], values[i] = k.name(), k.record(member, at)
			values[i].Flags |= answered // elsewhere
		}
		if _, err := t.maps.seen.BatchUpdate(keys, values, nil); err != nil {
			return fmt.Errorf("add flows: %w", err)
		}
	}
	return nil
}

// End notes that TCP connections have ended, of which nothing passes here now. What is not known stays so.
func (t *Tables) End(connections [][2]netip.AddrPort) error {
	for _, ends := range connections {
		n := Flow{Proto: unix.IPPROTO_TCP, Ends: ordered(ends)}.name()
		for _, m := range []*ebpf.Map{t.maps.seen, t.maps.young} {
			var r record
			err := m.Lookup(n, &r)
			if err == nil {
				r.Flags |= closed
				err = m.Update(n, r, ebpf.UpdateExist)
			}
			if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
				return fmt.Errorf("record the end of a connection: %w", err)
			}
		}
	}
	return nil
}

// ForgetMember is for one that serves no flow any more. What nobody has missed for long is a new flow then.
func (t *Tables) ForgetMember(member int) error {
	var list []Known
	at := now()
	err := t.each(member, 1<<62, at, func(n name, r record) { list = append(list, r.known(n, at)) })
	return errors.Join(err, t.Forget(list))
}

// Forget is for flows whose member does not have them any more. Their next packet is one of an unknown flow.
func (t *Tables) Forget(flows []Known) error {
	for _, k := range flows {
		for _, m := range []*ebpf.Map{t.maps.seen, t.maps.young} {
			if err := m.Delete(k.name()); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
				return fmt.Errorf("forget %s: %w", k, err)
			}
		}
	}
	return nil
}

// Addresses lists, by tap, what the guest has said that it has, but for addresses that no other member can have.
func (t *Tables) Addresses() (map[string][]netip.Addr, error) {
	all := map[string][]netip.Addr{}
	var k message
	var v uint32
	i := t.maps.said.Iterate()
	for i.Next(&k, &v) {
		if tap, ok := t.taps[k.Tap]; ok {
			all[tap] = append(all[tap], addrOf(k.Addr))
		}
	}
	for _, list := range all {
		slices.SortFunc(list, netip.Addr.Compare)
	}
	if err := i.Err(); err != nil {
		return nil, fmt.Errorf("addresses of the guest: %w", err)
	}
	return all, nil
}

// Say notes addresses that the guest has said that it has, behind another host's tap.
func (t *Tables) Say(tap string, addrs []netip.Addr) error {
	for index, name := range t.taps {
		for _, a := range addrs {
			if name != tap {
				continue
			}
			if err := t.maps.said.Put(message{Addr: bytesOf(a), Tap: index}, uint32(0)); err != nil {
				return fmt.Errorf("record an address of the guest: %w", err)
			}
		}
	}
	return nil
}

// Packets counts what came for this guest and was delivered, what was sent on to other members, and the messages of a hidden member that were
// dropped. A large (GSO) packet counts as one.
func (t *Tables) Packets() (direct, detoured, dropped uint64, err error) {
	var p packets
	if err := t.maps.count.Lookup(uint32(0), &p); err != nil {
		return 0, 0, 0, fmt.Errorf("count packets: %w", err)
	}
	return p.Direct, p.Detoured, p.Dropped, nil
}
