package standby

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/hostnet"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/colo"
	"github.com/hamgr/hamgr/storage/wire"
)

// Takes says why QEMU could not load a guest with these blocks into the standby. It does not say so before the guest is to run there.
func (s *Standby) Takes(ctx context.Context, guest []apiv1.Block) error {
	return preflight.CheckRAMBlocks(ctx, s.host, s.Name, guest)
}

const (
	discardLimit = time.Minute // libvirt may be starting many
	settleLimit  = time.Minute // libvirt may have many guests to settle
)

// StandbySpec says what to wait for.
type Spec struct {
	XML   string                 // the primary's Info.XML
	Disks map[string]image.Image // on this host, for each of the guest's Disks, by target
	Under map[string]image.Image // what these lie over, if they are overlays, likewise
	Moves bool                   // it gets its state from the guest's own QEMU, see PrepareMove

	QEMUVersion string // under the guest; empty: any will do

	Beside   map[string]string // files with what the guest has beside its disks, if it is to be booted: see Variables
	Firmware *wire.Firmware    // instead of Beside, of a guest that is off

	trial bool // it will not run
}

// Standby is a domain that waits, paused, for the migration stream that lets it run. Its
// RAM file is open to whoever writes the replica. One goroutine at a time may use it.
//
//	waiting --Activate--> running
//	   |  \                  (an ordinary domain: Discard does nothing)
//	   |   +--error--+
//	   +--Discard----+--> gone
type Standby struct {
	Name    string
	PID     int    // of QEMU
	RAMPath string // the main RAM's file, for as long as QEMU lives
	NICs    []virt.NIC
	Timing  Timing // of Activate

	RAMFiles map[string]string // the files that hold the guest's memory, by the name of their RAM block

	host    *virt.Host
	uuid    string
	token   string
	created chan struct{} // closed when libvirt has started QEMU, or failed to
	failed  error         // of that; valid then
	stream  *stream       // nil until QEMU waits for its state
	moves   *net.UnixConn // likewise, of PrepareMove
	bridges sync.Map      // of its taps, by their names, since Follow was called
	active  bool
}

// Timing is how long the parts of Activate took.
type Timing struct {
	Taps   time.Duration // up, and in their bridges
	Stream time.Duration // until QEMU has loaded its state
	Total  time.Duration // the outage's share
}

// Prepare starts a QEMU that waits for its state, and returns when it does, with its RAM file
// there and shared. The taps are cut (input.Cut), so that the standby hears nothing. While it waits, no call
// into libvirt is under way, so a host can have as many standbys as it has memory for. Errors: ErrBusy;
// ErrUnknownXML; libvirt's own. Nothing is left behind after an error.
func Prepare(ctx context.Context, h *virt.Host, spec Spec) (*Standby, error) {
	token := rand.Text()
	def, xml, err := standbyXML(ctx, spec, token)
	if err != nil {
		return nil, err
	}
	if err := prepareDisks(ctx, h, def, spec); err != nil {
		return nil, err
	}
	if !spec.trial {
		if err := definition.PreserveNVRAM(h, def); err != nil {
			return nil, err
		}
	}
	if err := definition.RecordNVRAM(h, def); err != nil {
		return nil, err
	}
	s := startStandby(ctx, h, def, token, xml)
	muted := map[string]bool{}
	err = s.started(ctx, muted)
	if err == nil && spec.Moves {
		err = s.readyToMove(ctx, muted)
	} else if err == nil {
		err = s.ready(ctx, spec.QEMUVersion, def, muted)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("standby %s: %w", s.Name, err), s.Discard())
	}
	return s, nil
}

// prepareDisks sees to it that a domain can be started with copies of a guest's disks. Errors: ErrBusy.
func prepareDisks(ctx context.Context, h *virt.Host, def *libvirtxml.Domain, spec Spec) error {
	if err := h.CheckNameFree(ctx, def); err != nil {
		return err
	}
	var images []string
	for _, i := range spec.Disks {
		images = append(images, i.Path)
	}
	return h.ChownToQEMU(ctx, def, images)
}

// startStandby has libvirt start QEMU, paused.
func startStandby(ctx context.Context, h *virt.Host, def *libvirtxml.Domain, token, xml string) *Standby {
	s := &Standby{Name: def.Name, uuid: def.UUID, NICs: virt.NICsOf(def), host: h, token: token, created: make(chan struct{})}
	go func() {
		defer close(s.created)
		s.failed = h.CreatePaused(ctx, s.Name, token, xml)
	}()
	return s
}

// started returns when QEMU is there. It mutes the taps as soon as they are.
func (s *Standby) started(ctx context.Context, muted map[string]bool) error {
	tick := time.NewTicker(virt.PollInterval)
	defer tick.Stop()
	for waiting := true; waiting; {
		_ = hostnet.Mute(s.NICs, muted) // the error is that of the last call
		select {
		case <-s.created:
			waiting = false
		case <-ctx.Done():
			return fmt.Errorf("libvirt did not start it in time: %w", context.Cause(ctx))
		case <-tick.C:
		}
	}
	if s.failed != nil {
		return notStarted(s.failed)
	}
	s.PID = virt.QEMUPID(s.Name)
	return nil
}

// ready has QEMU wait for its state.
func (s *Standby) ready(ctx context.Context, version string, def *libvirtxml.Domain, muted map[string]bool) error {
	if version != "" { // another one may refuse the guest's state, and says so when the guest is to run there
		if err := preflight.CheckRunningQEMU(ctx, s.host, s.Name, version); err != nil {
			return err
		}
	}
	var err error
	s.RAMFiles, err = s.findRAMFiles(ctx, def)
	if err != nil {
		return err
	}
	s.RAMPath = s.RAMFiles[guestxml.MainRAM]
	if s.stream, err = listen(ctx, s.host.Monitor(s.Name)); err != nil {
		return err
	}
	// QEMU notes that it is to run once its state is there. libvirt takes the domain for paused until then.
	if err := s.host.Resume(ctx, s.Name); err != nil {
		return err
	}
	return s.noteBridges(muted)
}

func (s *Standby) noteBridges(muted map[string]bool) error {
	if err := hostnet.Mute(s.NICs, muted); err != nil {
		return err
	}
	for i := range s.NICs {
		s.NICs[i].Bridge = hostnet.BridgeOf(s.NICs[i].Tap)
	}
	return nil
}

// Ended is closed when the standby does not wait any more: Activate has made it run, or it died. A
// replica whose standby is dead cannot be restored.
func (s *Standby) Ended() <-chan struct{} { return s.stream.closed }

// Activate lets the standby run: write gives it the migration stream. Its taps stay cut until input.Clear,
// or until input.Recorder holds what comes there. On return the guest runs, and Settle is due; after an
// error it does not, its taps are down, and Discard is due.
func (s *Standby) Activate(ctx context.Context, write func(io.Writer) error) error {
	start := time.Now()
	if err := s.activate(ctx, write); err != nil {
		down := hostnet.SetTaps(s.NICs, netlink.LinkSetDown)
		if errors.As(down, &netlink.LinkNotFoundError{}) {
			down = nil // gone with QEMU
		}
		return errors.Join(fmt.Errorf("restore %s: %w", s.Name, err), down)
	}
	s.active = true
	s.Timing.Total = time.Since(start)
	return nil
}

// StaySuspended is called before Activate for a guest that its user has suspended: it stands still once
// it is restored.
func (s *Standby) StaySuspended(ctx context.Context) error {
	return s.host.Monitor(s.Name).Typed(ctx).Stop() // libvirt takes it for paused already
}

func (s *Standby) activate(ctx context.Context, write func(io.Writer) error) error {
	start := time.Now()
	if err := hostnet.SetTaps(s.NICs, netlink.LinkSetUp); err != nil {
		return err
	}
	_ = hostnet.Replug(s.CurrentNICs()) // better without a network than not at all
	s.Timing.Taps = time.Since(start)
	if err := s.stream.write(ctx, write); err != nil {
		return err
	}
	s.Timing.Stream = time.Since(start) - s.Timing.Taps
	return s.runs(ctx)
}

// runs returns when the guest runs, by QEMU's own word: libvirt may be busy. A QEMU that has closed the stream
// without a word ends by itself. One that does not has its guest.
func (s *Standby) runs(ctx context.Context) error {
	if colo.Runs(s.stream.answer) {
		return nil
	}
	for virt.ProcessAlive(s.PID) {
		if wait.For(ctx, virt.PollInterval) != nil {
			return nil
		}
	}
	return fmt.Errorf("QEMU failed to load the guest's state; see /var/log/libvirt/qemu/%s.log", s.Name)
}

// Settle makes the guest that runs an ordinary domain: its mark says so, and its
// definition outlives it. One that the user has here stays, unless it names other disks. That is no
// part of an outage; CleanStale does it for an agent that died before.
func (s *Standby) Settle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleLimit)
	defer cancel()
	return settle(ctx, s.host, s.Name, s.token)
}

// Discard ends the standby and leaves nothing of it: no QEMU, tap or RAM file. A
// definition that the user has of the domain stays, and so does a domain that is not
// this standby. It may be called again.
func (s *Standby) Discard() error {
	if s.active {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), discardLimit)
	defer cancel()
	select {
	case <-s.created:
	case <-ctx.Done():
		return fmt.Errorf("libvirt is still starting the standby %s; see virsh list, and libvirt's log", s.Name)
	}
	if s.stream != nil {
		s.stream.conn.Close()
	}
	if s.moves != nil {
		s.moves.Close()
	}
	return errors.Join(destroyStandby(ctx, s.host, s.Name, s.token), s.awaitEnd(ctx), definition.CleanUp(ctx, s.host, s.uuid))
}

// awaitEnd waits until libvirt has cleared up after QEMU. It may take its time if QEMU ended by itself.
func (s *Standby) awaitEnd(ctx context.Context) error {
	for virt.ProcessAlive(s.PID) || hostnet.Exist(s.NICs) {
		if wait.For(ctx, virt.PollInterval) != nil {
			return fmt.Errorf("libvirt has not finished removing the standby %s; see virsh list, and libvirt's log", s.Name)
		}
	}
	return nil
}

// streamBuffer holds a migration stream without the main RAM (about 600 KiB): it is written at once,
// and QEMU reads it without waiting for this process to get a processor in between.
const streamBuffer = 1 << 20

// stream is the socket from which a standby's QEMU will read its state. QEMU ends when the socket
// closes before that, so a standby ends with the hamgr that has made it.
type stream struct {
	conn   *net.UnixConn
	closed chan struct{} // QEMU has closed its end: the guest runs, or QEMU is about to end
	answer []byte        // what QEMU said before that (colo.Runs); valid then
}

// listen has a QEMU that was started with "-incoming defer" wait for its state.
func listen(ctx context.Context, monitor *qmp.Client) (*stream, error) {
	conn, theirs, err := qmp.SocketPair()
	if err != nil {
		return nil, err
	}
	defer theirs.Close()
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, streamBuffer) }) // else it is slower, and no less right
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	s := &stream{conn: conn, closed: make(chan struct{})}
	const name = "hamgr-standby"
	if err = monitor.PassFile(ctx, name, theirs); err == nil {
		err = monitor.Execute(ctx, "migrate-incoming", map[string]string{"uri": "fd:" + name}, nil)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go func() {
		defer close(s.closed)
		s.answer, _ = io.ReadAll(s.conn) // a few bytes, if any
	}()
	return s, nil
}

// write gives QEMU its state and returns when QEMU has closed the socket.
func (s *stream) write(ctx context.Context, state func(io.Writer) error) error {
	defer context.AfterFunc(ctx, func() { s.conn.Close() })()
	err := state(s.conn)
	if err == nil {
		err = s.conn.CloseWrite()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("migration stream: %w", err), s.conn.Close())
	}
	select {
	case <-s.closed:
	case <-ctx.Done():
	}
	return context.Cause(ctx)
}
