package annex

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/router"
)

// SplitAt is when the second instance starts to receive new flows.
const SplitAt = 2 * time.Second

const (
	every = 100 * time.Millisecond // the interval between samples of the loads
	even  = 0.1                    // loads that differ by less are balanced
)

// Moment is one sample of the instances' loads.
type Moment struct {
	At       time.Duration
	Flows    [2]int  // of each instance
	Detoured float64 // the share of its packets that the first host forwarded in the last second
}

// Division is what Annex A.1 measures.
type Division struct {
	Moments            []Moment
	Packets, Flows     int
	Wrong              int           // packets that reached an instance without the state of their flow
	Converge, Possible time.Duration // the time from the split until the loads stay balanced, and its ideal value
	Imbalance          float64       // the later difference between the loads, as a share of their sum
	Direct, Detour     time.Duration // the median round trips to an instance, directly and through the other host
	Trips              int
}

// site has two hosts with an instance each, and the clients. A host is a bridge with a tap.
//
//	clients --- switch --+-- host0: [programs] --- tap0 --- instance 0
//	                     '-- host1: [programs] --- tap1 --- instance 1
type site struct {
	*router.Machine
	instances [2]*instance
	clients   *os.File
}

func newSite() (s *site, err error) {
	s = &site{}
	if s.Machine, err = router.NewMachine(); err != nil {
		return nil, err
	}
	if err = s.Do(s.build); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *site) build() (err error) {
	// IPv6 would add packets.
	if err := os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0); err != nil {
		return err
	}
	if err := makeBridge("switch"); err != nil {
		return err
	}
	if s.clients, err = openTap("clients", "switch"); err != nil {
		return err
	}
	for n := range s.instances {
		host, uplink := fmt.Sprint("host", n), fmt.Sprint("uplink", n)
		i := &instance{number: byte(n), tap: fmt.Sprint("tap", n), flows: map[uint32]bool{}}
		if err := errors.Join(makeBridge(host), netlink.LinkAdd(&netlink.Veth{LinkAttrs: bridge.Named(uplink), PeerName: fmt.Sprint("port", n)})); err != nil {
			return err
		}
		if i.card, err = openTap(i.tap, host); err != nil {
			return err
		}
		s.instances[n] = i
		nic := steer.NIC{Tap: i.tap, MAC: mac(i.number), Members: []net.HardwareAddr{mac(0), mac(1)}, Divided: true}
		if err := errors.Join(bridge.PlugIn(host, uplink), bridge.PlugIn("switch", fmt.Sprint("port", n)),
			steer.Attach(steer.Guest{Member: n, Host: i.number + 1, NICs: []steer.NIC{nic}}, owners(0))); err != nil {
			return err
		}
		go i.serve()
		if err := i.hello(); err != nil {
			return err
		}
	}
	return nil
}

func (s *site) close() error {
	errs := []error{s.Close()}
	for _, i := range s.instances {
		if i != nil {
			errs = append(errs, i.card.Close())
		}
	}
	if s.clients != nil {
		errs = append(errs, s.clients.Close())
	}
	return errors.Join(errs...)
}

func makeBridge(name string) error {
	if err := bridge.Make(name); err != nil {
		return err
	}
	l, err := netlink.LinkByName(name)
	return errors.Join(err, netlink.LinkSetUp(l))
}

func openTap(name, to string) (*os.File, error) {
	fd, err := bridge.OpenTAP(name)
	if err != nil {
		return nil, err
	}
	l, err := netlink.LinkByName(name)
	return os.NewFile(uintptr(fd), name), errors.Join(err, netlink.LinkSetTxQLen(l, 10000), bridge.PlugIn(to, name))
}

// owners assigns the upper half of the slots to an instance, and the rest to the first instance.
func owners(upper uint8) (s steer.Split) {
	for i := steer.Slots / 2; i < steer.Slots; i++ {
		s.Owner[i] = upper
	}
	return s
}

// tables calls f with an instance's BPF tables.
func (s *site) tables(n int, f func(*steer.Tables) error) error {
	return s.Do(func() error {
		t, err := steer.Open([]string{s.instances[n].tap})
		if err != nil {
			return err
		}
		return errors.Join(f(t), t.Close())
	})
}

// Divide starts 2,000 flows per second, of which 10,000 are active at a time. After SplitAt, it assigns half of the new
// flows to a second instance. Finally, it compares direct round trips with those through the other host.
func Divide(length time.Duration, trips int) (d Division, err error) {
	s, err := newSite()
	if err != nil {
		return d, err
	}
	defer s.close()
	t := newTraffic(s.clients, length)
	listened, sent := make(chan bool), make(chan bool)
	go func() { t.listen(); close(listened) }()
	go func() { t.run(); close(sent) }()
	if d.Moments, err = s.watch(t.begin, length); err != nil {
		return d, err
	}
	<-sent
	d.Flows, d.Packets, d.Trips = t.begun, t.packets, trips
	t.compare(trips)
	s.clients.Close()
	<-listened
	d.Direct, d.Detour = middle(t.took[0]), middle(t.took[1])
	for _, i := range s.instances {
		_, wrong := i.load()
		d.Wrong += wrong
	}
	d.judge(t)
	return d, nil
}

// watch samples the instances until the traffic ends, and splits the traffic at SplitAt.
func (s *site) watch(begin time.Time, length time.Duration) (list []Moment, err error) {
	type passed struct{ direct, detoured uint64 }
	all := []passed{{}}
	for at := every; at < length; at += every {
		time.Sleep(time.Until(begin.Add(at)))
		if at == SplitAt { // The instance that will receive the flows is configured first.
			for _, n := range []int{1, 0} {
				err = errors.Join(err, s.tables(n, func(t *steer.Tables) error { return t.Set(owners(1)) }))
			}
		}
		var now passed
		err = errors.Join(err, s.tables(0, func(t *steer.Tables) (err error) {
			now.direct, now.detoured, _, err = t.Packets()
			return err
		}))
		if err != nil {
			return nil, err
		}
		before := all[max(0, len(all)-int(time.Second/every))]
		all = append(all, now)
		m := Moment{At: at, Detoured: float64(now.detoured-before.detoured) / max(float64(now.direct+now.detoured-before.direct-before.detoured), 1)}
		for n, i := range s.instances {
			m.Flows[n], _ = i.load()
		}
		list = append(list, m)
	}
	return list, nil
}

// judge computes how well the loads were balanced, and the best possible result.
func (d *Division) judge(t *traffic) {
	best := slices.Clone(d.Moments)
	for i := range best {
		best[i].Flows = t.ideal(best[i].At)
	}
	d.Converge, d.Possible = balanced(d.Moments), balanced(best)
	after := 0
	for _, m := range d.Moments {
		if m.At >= SplitAt+d.Converge {
			d.Imbalance += m.imbalance()
			after++
		}
	}
	d.Imbalance /= float64(after)
}

func (m Moment) imbalance() float64 {
	a, b := float64(m.Flows[0]), float64(m.Flows[1])
	return max(a-b, b-a) / max(a+b, 1)
}

// balanced returns the time from the split until the loads stay balanced.
func balanced(list []Moment) time.Duration {
	at := SplitAt
	for _, m := range list {
		if m.At >= SplitAt && m.imbalance() >= even {
			at = m.At + every
		}
	}
	return at - SplitAt
}

// middle returns the median, or 0 for an empty list.
func middle(list []time.Duration) time.Duration {
	if len(list) == 0 {
		return 0
	}
	slices.Sort(list)
	return list[len(list)/2]
}
