package image

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/nbd"
)

// QEMU reports no usage for a network disk, and only QEMU has the secret that opens it. hamgr therefore samples such a
// disk through the NBD server of the guest's QEMU. Stopping that server waits for the storage, and replication needs it
// too, so the result is kept until ExpireSamples drops it.

const (
	// remoteSampleTimeout limits the sampling of all network disks of a guest.
	remoteSampleTimeout = 5 * time.Second
	// failedSampleAge is the age at which a failed sampling expires at the latest.
	failedSampleAge = time.Minute
)

// samples has the estimated usage of one guest's network disks.
type samples struct {
	mu      sync.Mutex        // held while sampling, so that a session that starts meanwhile waits for the NBD server
	pid     int               // of the QEMU that the nodes belong to
	used    map[string]uint64 // in bytes, by block node
	taken   time.Time
	failed  bool
	expired bool
}

var samplesByGuest = struct {
	sync.Mutex
	byName map[string]*samples
}{byName: map[string]*samples{}}

func samplesOf(guest string) *samples {
	samplesByGuest.Lock()
	defer samplesByGuest.Unlock()

	if samplesByGuest.byName[guest] == nil {
		samplesByGuest.byName[guest] = new(samples)
	}
	return samplesByGuest.byName[guest]
}

// ExpireSamples makes the next call to Disks estimate the usage of a guest's network disks again, unless the present
// estimate is younger than maxAge. The guest must not be replicated at the moment.
func ExpireSamples(guest string, maxAge time.Duration) {
	s := samplesOf(guest)
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.failed {
		maxAge = min(maxAge, failedSampleAge)
	}
	s.expired = s.expired || time.Since(s.taken) >= maxAge
}

// fill sets the Allocated of the disks, and calls measure if necessary. If that fails, a disk keeps its previous
// estimate, or else counts as full.
func (s *samples) fill(pid int, disks []*Disk, measure func() ([]uint64, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.used == nil || s.pid != pid {
		s.pid, s.used = pid, map[string]uint64{}
	}
	isNew := func(d *Disk) bool { _, known := s.used[d.Node]; return !known }
	if s.expired || slices.ContainsFunc(disks, isNew) {
		used, err := measure()
		s.taken, s.failed, s.expired = time.Now(), err != nil, false
		for n, d := range disks {
			switch {
			case err == nil:
				s.used[d.Node] = used[n]
			case isNew(d):
				s.used[d.Node] = d.Size
			}
		}
	}

	for _, d := range disks {
		d.Allocated = s.used[d.Node]
	}
}

var errServerBusy = errors.New("QEMU's NBD server is in use")

// sampleThroughQEMU estimates how many bytes of each disk are not zero. It continues if ctx is done, because later
// callers use the result too.
func sampleThroughQEMU(ctx context.Context, monitor *qmp.Client, disks []*Disk) (used []uint64, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), remoteSampleTimeout)
	defer cancel()

	var exports []struct{}
	if err := monitor.Execute(ctx, "query-block-exports", nil, &exports); err != nil {
		return nil, err
	}
	if len(exports) > 0 {
		return nil, errServerBusy
	}

	var exported []mirror.Disk
	for _, d := range disks {
		exported = append(exported, mirror.Disk{Name: d.Target, Node: d.Node, Size: d.Size})
	}
	err = mirror.ReadChanges(ctx, monitor, exported, "", func(conns []net.Conn) (err error) {
		used, err = sampleExports(ctx, conns, disks)
		return err
	})
	return used, err
}

// sampleExports reads each disk from the NBD export that is named after its target.
func sampleExports(ctx context.Context, conns []net.Conn, disks []*Disk) ([]uint64, error) {
	used := make([]uint64, len(disks))
	var sampling errgroup.Group
	for n, conn := range conns {
		sampling.Go(func() error {
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			client, err := nbd.Open(conn, disks[n].Target, "")
			if err != nil {
				return err
			}
			reader := &Reader{client: client, conn: conn, readTimeout: remoteSampleTimeout}
			used[n], err = sampleNonZero(reader, client.Size(), time.Now().Add(sampleTime))
			return err
		})
	}
	return used, sampling.Wait()
}
