package annex

import (
	"errors"
	"slices"
	"time"

	"github.com/hamgr/hamgr/bufferqdisc/steer"
)

// SplitAt is when the second instance starts to receive new flows.
const SplitAt = 2 * time.Second

const (
	sampleInterval = 100 * time.Millisecond // the interval between samples of the loads
	balancedBelow  = 0.1                    // loads that differ by less are balanced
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
	d.Direct, d.Detour = medianDuration(t.took[0]), medianDuration(t.took[1])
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
	for at := sampleInterval; at < length; at += sampleInterval {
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
		before := all[max(0, len(all)-int(time.Second/sampleInterval))]
		all = append(all, now)
		packets := float64(now.direct + now.detoured - before.direct - before.detoured)
		m := Moment{At: at, Detoured: float64(now.detoured-before.detoured) / max(packets, 1)}
		for n, i := range s.instances {
			m.Flows[n], _ = i.load()
		}
		list = append(list, m)
	}
	return list, nil
}

// medianDuration returns the median, or 0 for an empty list.
func medianDuration(list []time.Duration) time.Duration {
	if len(list) == 0 {
		return 0
	}
	slices.Sort(list)
	return list[len(list)/2]
}
