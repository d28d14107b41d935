package server

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	diskRate    = 200   // writes a second to each disk, unless a test wants others
	maxDiskRate = 10000 // more than any disk here can do
	timesKept   = 1024  // of requests to the disks, for the latencies
)

// disks has the guest's disks written and read at a rate. Without a disk, or at rate 0, it has no goroutine
// and no timer.
type disks struct {
	list    []*disk
	control sync.Mutex    // one request at a time; held while the writers are stopped
	stop    chan struct{} // closed to stop the writers; nil when there are none
	writers sync.WaitGroup

	mu            sync.Mutex // guards what follows; never held during a request to a disk
	seen          DiskState
	writes, syncs []time.Duration // the last ones
}

// DiskState tells what the disks were found to be.
type DiskState struct {
	Disks     int     `json:"disks"`
	PerSecond int     `json:"writes_per_s"`      // wanted, to each disk
	Writes    int     `json:"writes"`            // since the guest booted
	Synced    int     `json:"synced"`            // fdatasync calls
	Checked   int     `json:"checked"`           // comparisons of a block with the memory
	Bad       int     `json:"bad"`               // requests that failed, and blocks that were not what they should be
	IOErrors  int     `json:"io_errors"`         // requests that failed with EIO, including those for records
	Example   string  `json:"example,omitempty"` // the first bad one
	Write     Latency `json:"write"`
	Sync      Latency `json:"sync"`
	Records   int     `json:"records"` // on each disk, by /disk/records only
	Boot      string  `json:"boot"`    // another one each time that the guest boots

	MostRecords int `json:"most_records"` // on any disk, by /disk/records only
}

// Latency of the last requests of a kind, in milliseconds.
type Latency struct {
	P50 float64 `json:"p50_ms"`
	P99 float64 `json:"p99_ms"`
	Max float64 `json:"max_ms"`
}

func openDisks(paths []string) (*disks, error) {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	d := &disks{seen: DiskState{Boot: string(boot)}}
	for _, p := range paths {
		one, err := openDisk(p)
		if err != nil {
			return d, err
		}
		d.list = append(d.list, one)
	}
	return d, d.write(diskRate)
}

func (d *disks) close() error {
	errs := []error{d.write(0)}
	for _, one := range d.list {
		errs = append(errs, one.close())
	}
	return errors.Join(errs...)
}

// write has each disk written at another rate from now on; 0 stops.
func (d *disks) write(rate int) error {
	if rate > maxDiskRate {
		return fmt.Errorf("writes_per_s=%d: want 0 to %d", rate, maxDiskRate)
	}
	d.control.Lock()
	defer d.control.Unlock()
	if d.stop != nil {
		close(d.stop)
		d.writers.Wait()
		d.stop = nil
	}
	d.mu.Lock()
	d.seen.PerSecond = rate
	d.mu.Unlock()
	if rate == 0 || len(d.list) == 0 {
		return nil
	}
	d.stop = make(chan struct{})
	for _, one := range d.list {
		d.writers.Go(func() { d.run(one, rate, d.stop) })
	}
	return nil
}

func (d *disks) run(one *disk, rate int, stop <-chan struct{}) {
	every := max(step, time.Second/time.Duration(rate))
	tick := time.NewTicker(every)
	defer tick.Stop()
	last, due := time.Now(), 0.0
	for {
		select {
		case <-stop:
			return
		case now := <-tick.C:
			due += min(now.Sub(last), max(maxStep, every)).Seconds() * float64(rate)
			last = now
		}
		for ; due >= 1; due-- {
			d.exercise(one)
		}
	}
}

// exercise makes one write, sometimes with an fdatasync, and one check.
func (d *disks) exercise(one *disk) {
	took, err := one.write()
	d.note(one, err, func(s *DiskState) {
		s.Writes++
		d.writes = keep(d.writes, took, s.Writes)
	})
	if rand.IntN(8) == 0 {
		took, err := one.sync()
		d.note(one, err, func(s *DiskState) {
			s.Synced++
			d.syncs = keep(d.syncs, took, s.Synced)
		})
	}
	d.note(one, one.read(), func(s *DiskState) { s.Checked++ })
}

// note counts what was done, and an error that came of it.
func (d *disks) note(one *disk, err error, count func(*DiskState)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	count(&d.seen)
	if err == nil {
		return
	}
	if errors.Is(err, syscall.EIO) {
		d.seen.IOErrors++
	}
	if d.seen.Bad++; d.seen.Bad == 1 {
		d.seen.Example = fmt.Sprintf("disk %s: %v", one.name, err)
	}
}

// keep has the last timesKept durations; this is number n.
func keep(list []time.Duration, took time.Duration, n int) []time.Duration {
	if len(list) < timesKept {
		return append(list, took)
	}
	list[n%timesKept] = took
	return list
}

func (d *disks) state() DiskState {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.seen
	s.Disks, s.Write, s.Sync = len(d.list), latency(d.writes), latency(d.syncs)
	return s
}

func latency(list []time.Duration) (l Latency) {
	if len(list) == 0 {
		return l
	}
	sorted := slices.Sorted(slices.Values(list))
	at := func(q float64) float64 {
		return float64(sorted[int(q*float64(len(sorted)-1))].Microseconds()) / 1000
	}
	return Latency{at(0.5), at(0.99), at(1)}
}

// asked answers /disk, and sets the rate when it has one.
func (d *disks) asked(q url.Values) (any, error) {
	if q.Has("writes_per_s") {
		rate, err := count(q, "writes_per_s", 0)
		if err == nil {
			err = d.write(rate)
		}
		if err != nil {
			return nil, err
		}
	}
	return d.state(), nil
}

// verify compares all blocks of all disks.
func (d *disks) verify(url.Values) (any, error) {
	for _, one := range d.list {
		d.note(one, one.verify(), func(s *DiskState) { s.Checked += diskBlocks })
	}
	return d.state(), nil
}

// adopt accepts the disks as they are and forgets all errors, as a boot would.
func (d *disks) adopt(url.Values) (any, error) {
	for _, one := range d.list {
		one.mu.Lock()
		err := one.each(0, diskBlocks, one.adopt)
		one.mu.Unlock()
		if err != nil {
			return nil, fmt.Errorf("disk %s: %w", one.name, err)
		}
	}

	d.mu.Lock()
	d.seen.Bad, d.seen.IOErrors, d.seen.Example = 0, 0, ""
	d.mu.Unlock()
	return d.state(), nil
}

// record writes a record to each disk.
func (d *disks) record(q url.Values) (any, error) {
	n, err := count(q, "n", 0)
	if err != nil {
		return nil, err
	}
	if len(d.list) == 0 {
		return nil, errors.New("the guest has no disk")
	}
	for _, one := range d.list {
		if err := one.record(n); err != nil {
			if errors.Is(err, syscall.EIO) {
				d.note(one, err, func(*DiskState) {})
			}
			return nil, err
		}
	}
	return d.state(), nil
}

// records says how many records each disk has at least, and at most.
func (d *disks) records(url.Values) (any, error) {
	least, most := -1, 0
	for _, one := range d.list {
		n, err := one.records()
		if err != nil {
			return nil, fmt.Errorf("disk %s: %w", one.name, err)
		}
		if least < 0 || n < least {
			least = n
		}
		most = max(most, n)
	}
	s := d.state()
	s.Records, s.MostRecords = max(least, 0), most
	return s, nil
}
