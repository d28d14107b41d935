package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
)

// libvirtTimeout limits Settle, and a Discard that makes no progress. libvirt may be starting many other guests.
const libvirtTimeout = time.Minute

// Spec describes a copy of a guest that is to be started on this host.
type Spec struct {
	XML   string                 // the guest's Info.XML, from its primary
	Disks map[string]image.Image // this host's replica of each writable disk, by target
	Under map[string]image.Image // the backing images of those Disks that are overlays, by target
	Moves bool                   // the copy is the destination of a live migration; see PrepareMove

	QEMUVersion string // the version that the guest runs on; empty if any version will do
	RollsBack   bool   // the copy may lack what the guest has already told others

	// A copy that boots gets its UEFI variables and its TPM state from one of these.
	Beside   map[string]string // paths of the replicated files, by image.NVRAMTarget and image.TPMTarget
	Firmware *wire.Firmware    // their contents, for a guest that was shut down

	trial bool           // the copy will never run
	taps  map[int]string // see freeTapNames
}

// Standby is a paused domain that waits for the migration stream that lets it run. The replica is written directly into
// its RAM files. It is not safe for concurrent use.
//
//	waiting --Activate--> running
//	   |  \                  (an ordinary domain: Discard does nothing)
//	   |   +--error--+
//	   +--Discard----+--> gone
type Standby struct {
	Name   string
	PID    int // of QEMU
	NICs   []virt.NIC
	Timing Timing // set by Activate

	// RAMFiles are the files that hold the guest's memory, by the name of their RAM block. They exist while QEMU runs.
	RAMFiles map[string]string
	// RAMPath is the only one of RAMFiles for a guest without NUMA cells, and otherwise empty.
	RAMPath string
	// QEMUVersion may be newer than the guest's version. It is empty if the Spec has none.
	QEMUVersion string

	host  *virt.Host
	uuid  string
	token string // random; stored in the domain's metadata to tell this standby from others of the same name

	created   chan struct{} // closed when libvirt has started QEMU, or has failed to
	createErr error         // valid once created is closed

	stream   *stream       // nil until QEMU waits for a restore
	incoming *net.UnixConn // nil until QEMU waits for a live migration
	active   bool          // the standby has become the guest

	files     guestFiles // empty for a rehearsal
	suspended bool       // StaySuspended was called

	guestScore []byte                     // the oom_score_adj that MakeEssential restores; nil if there is none
	followed   atomic.Pointer[[]virt.NIC] // the interfaces as of the last Follow
	failed     []change                   // what the last Follow could not apply
}

// Timing is how long the steps of Activate took.
type Timing struct {
	Taps   time.Duration // bringing the taps up and attaching them to their bridges
	Stream time.Duration // until QEMU had loaded the state
	Total  time.Duration // all of Activate
}

// Takes returns an error if the standby could not load a guest with these RAM blocks. QEMU itself would report that
// only at the failover.
func (s *Standby) Takes(ctx context.Context, guest []apiv1.Block) error {
	return preflight.CheckRAMBlocks(ctx, s.host, s.Name, guest)
}

// Ended returns a channel that is closed when the standby stops waiting, because it was activated or has died. A
// replica cannot be restored without its standby.
func (s *Standby) Ended() <-chan struct{} { return s.stream.closed }

// Preload writes the beginning of the stream that Activate completes. Discard interrupts it, and so does the end of
// Activate's context. After an error the standby exits, because nothing can continue a partial stream.
func (s *Standby) Preload(write func(io.Writer) error) error {
	if err := write(s.stream.conn); err != nil {
		s.stream.conn.Close()
		return fmt.Errorf("preload the standby %s: %w", s.Name, err)
	}
	return nil
}

// Activate restores the guest from the migration stream that write produces. The taps stay muted until the caller runs
// input.Clear, or an input.Recorder takes them over.
//
// On success the guest is running unless it stays suspended, and the caller must call Settle. After an error it has not
// run, its taps are down, and the caller must call Discard.
func (s *Standby) Activate(ctx context.Context, write func(io.Writer) error) error {
	start := time.Now()
	s.MakeEssential()
	if err := s.activate(ctx, start, write); err != nil {
		downErr := hostnet.SetTaps(s.NICs, netlink.LinkSetDown)
		if errors.As(downErr, &netlink.LinkNotFoundError{}) {
			downErr = nil // The taps have disappeared with QEMU.
		}
		return errors.Join(fmt.Errorf("restore %s: %w", s.Name, err), downErr)
	}
	s.active = true
	s.Timing.Total = time.Since(start)
	return nil
}

func (s *Standby) activate(ctx context.Context, start time.Time, write func(io.Writer) error) error {
	if err := hostnet.SetTaps(s.NICs, netlink.LinkSetUp); err != nil {
		return err
	}
	_ = hostnet.Replug(s.CurrentNICs()) // A guest without a network is better than no guest.
	s.files.reclaim(ctx)
	hasLocked := s.files.watchLocks(ctx)
	s.Timing.Taps = time.Since(start)
	if err := s.stream.write(ctx, write); err != nil {
		return err
	}
	s.Timing.Stream = time.Since(start) - s.Timing.Taps

	// QEMU's reply is used because libvirt may be busy. Without a reply, a QEMU that failed to load the state exits.
	// One that is still alive when ctx ends must have loaded it.
	if !colo.Runs(s.stream.reply) && wait.Until(ctx, virt.PollInterval, s.hasExited) == nil {
		return fmt.Errorf("QEMU failed to load the guest's state; see /var/log/libvirt/qemu/%s.log", s.Name)
	}

	// QEMU sends the same reply if it cannot open the guest's files. Its new locks usually show that it could.
	if s.suspended || len(s.files.images) == 0 || hasLocked() {
		return nil
	}
	if err := confirmResumed(ctx, s.host.Monitor(s.Name)); err != nil {
		why, _ := s.FileObstacle(ctx) // QEMU's log has the reason in any case.
		return fmt.Errorf("%w; %s", err, cmp.Or(why, "see /var/log/libvirt/qemu/"+s.Name+".log"))
	}
	return nil
}

// confirmTimeout limits confirmResumed, during which a running guest receives no packets.
const confirmTimeout = time.Second

var errNotResumed = errors.New("QEMU loaded the guest's state, but could not resume it")

// confirmResumed returns an error only if a QEMU that has loaded its state says that the guest has never run.
func confirmResumed(ctx context.Context, monitor *qmp.Client) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	var reply struct{ Status string }
	_ = monitor.Execute(ctx, "query-status", nil, &reply) // Without an answer, the guest may be running.
	switch reply.Status {
	case "inmigrate":
		return errNotResumed
	case "paused": // Older versions of QEMU pause instead. They try again, and refuse only if the files are still closed.
		if refusal, ok := errors.AsType[*qmp.CommandError](monitor.Execute(ctx, "cont", nil, nil)); ok {
			return fmt.Errorf("%w: %w", errNotResumed, refusal)
		}
	}
	return nil
}

func (s *Standby) hasExited() bool { return !virt.ProcessAlive(s.PID) }

// StaySuspended keeps the guest paused after the restore. Call it before Activate if the user has suspended the guest.
func (s *Standby) StaySuspended(ctx context.Context) error {
	s.suspended = true
	return s.host.Monitor(s.Name).Typed(ctx).Stop() // libvirt would do nothing, because it sees a paused domain.
}

// Discard destroys the standby with its taps and RAM files. It keeps the user's definition of the guest, and never
// touches another domain of the same name. It is idempotent.
func (s *Standby) Discard() error {
	if s.active {
		return nil
	}
	ctx, cancel := virt.WhileProgressing(context.Background(), s.Name, libvirtTimeout)
	defer cancel()
	select {
	case <-s.created:
	case <-ctx.Done():
		return fmt.Errorf("libvirt is still starting the standby %s; see virsh list, and libvirt's log", s.Name)
	}
	if s.stream != nil {
		s.stream.conn.Close()
	}
	if s.incoming != nil {
		s.incoming.Close()
	}
	return errors.Join(
		destroyStandby(ctx, s.host, s.Name, s.token),
		s.awaitRemoval(ctx),
		definition.CleanUp(ctx, s.host, s.uuid),
	)
}

// awaitRemoval waits until QEMU and its taps are gone. If QEMU has exited on its own, libvirt removes the taps later.
func (s *Standby) awaitRemoval(ctx context.Context) error {
	if wait.Until(ctx, virt.PollInterval, func() bool { return s.hasExited() && !hostnet.Exist(s.NICs) }) != nil {
		return fmt.Errorf("libvirt has not finished removing the standby %s; see virsh list, and libvirt's log", s.Name)
	}
	return nil
}
