package colo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/qmp"
)

// Report says whether a QEMU can be checkpointed, found by trying.
type Report struct {
	Version string `json:"version"`           // empty when it did not come that far
	OK      bool   `json:"ok"`                // all epochs ran
	Missing string `json:"missing,omitempty"` // what it cannot do
	Advice  string `json:"advice,omitempty"`  // what to do about it
}

const (
	probeTimeout = 10 * time.Second // without progress: a host may be busy
	probeEpochs  = 20
)

// Probe starts a throw-away QEMU of the same binary (x86, machine "pc") with firmware
// only, and runs a few epochs on it: some versions never reach COLO, others deadlock in an
// early epoch, and a guest is no place to find out. It takes about a second and at most
// ten for a step that does not end; nothing is left of it. The error is for a probe that
// could not be made, not for a QEMU that cannot do it: ctx ended, or there were no files or
// processes to be had.
func Probe(ctx context.Context, emulator string, kvm bool) (Report, error) {
	return probe(ctx, emulator, kvm, probeTimeout)
}

func probe(parent context.Context, emulator string, kvm bool, timeout time.Duration) (Report, error) {
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	stuck := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer stuck.Stop()
	accel := map[bool]string{false: "tcg", true: "kvm"}[kvm]
	q, err := qmp.StartProcess(ctx, []string{emulator, "-machine", "pc", "-accel", accel, "-m", "32", "-nodefaults", "-no-user-config", "-display", "none"})
	if err != nil {
		if parent.Err() != nil {
			return Report{}, context.Cause(parent)
		}
		return Report{Missing: fmt.Sprintf("%s does not start: %v", emulator, err), Advice: adviceInstall}, nil
	}
	defer q.Stop()
	t := trial{kvm: kvm, progress: func() { stuck.Reset(timeout) }}
	err = t.run(q.Ctx, q.Monitor)
	q.Stop()
	if err == nil {
		return Report{Version: t.version.String(), OK: true}, nil
	}
	if parent.Err() != nil {
		return Report{}, fmt.Errorf("colo: probe of %s: %w", emulator, context.Cause(parent))
	}
	return t.report(err, q), nil
}

// trial is how far one probe came.
type trial struct {
	kvm     bool
	version Version
	armed   bool
	epoch   int // that it was in, from 1

	progress func() // called at the end of each step
}

func (t *trial) run(ctx context.Context, monitor *net.UnixConn) error {
	mon, err := qmp.NewSocket(ctx, monitor)
	if err != nil {
		return err
	}
	defer mon.Disconnect()
	c := qmp.New(mon)
	if t.version, err = QueryVersion(ctx, c); err != nil {
		return err
	}
	t.progress()
	s, err := Arm(ctx, c, Options{}, alive{progress: t.progress})
	if err != nil {
		return err
	}
	t.armed = true
	t.progress()
	if err := t.epochs(ctx, s); err != nil {
		s.conn.Close() // no use in a way back: the process ends
		return err
	}
	return s.Disarm(ctx)
}

func (t *trial) epochs(ctx context.Context, s *Session) error {
	err := s.Ready()
	for t.epoch = 1; t.epoch <= probeEpochs && err == nil; t.epoch++ {
		if err = s.WaitRequest(ctx); err != nil {
			break
		}
		if _, err = s.Capture(ctx, nil, drain{}); err == nil {
			err = s.Resume()
		}
		t.progress()
	}
	return err
}

const (
	adviceInstall = "install a QEMU with COLO: 11.1 or newer; with KVM also 7.2 to 9.x, 10.0.7 to 10.0.x (Debian 13 has 10.0.13), or 10.1.2 to 10.2.x"
	adviceBuild   = "install a QEMU built with COLO (configure option \"replication\"): Debian's, Ubuntu's, Fedora's and openSUSE's are, RHEL's is not"
	adviceFixed   = "install a QEMU with the fix of November 2025: 10.0.7, 10.1.2, 11.1 or newer (in Debian: trixie or trixie-backports, not bookworm-backports)"
	adviceTCG     = "run the guest with KVM, or install QEMU 11.1 or newer (Debian: trixie-backports)"
	adviceBusy    = "try again: the host may be overloaded"
	adviceKVM     = "check that this user can access /dev/kvm; without KVM, QEMU 11.1 or newer is required"
)

// report puts the reason into words.
func (t *trial) report(err error, q *qmp.Process) Report {
	r := Report{Version: t.version.String(), Advice: adviceInstall}
	_, refused := errors.AsType[*qmp.CommandError](err)
	stuck := errors.Is(context.Cause(q.Ctx), context.DeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	switch unsupported, lacksCOLO := errors.AsType[unsupportedError](err); {
	case t.version == Version{}:
		r.Version = ""
		r.Missing = "this QEMU does not start: " + q.Says(err)
		if stuck { // it may be any QEMU
			r.Advice = adviceBusy
		} else if t.kvm {
			r.Advice = adviceKVM
		}
	case lacksCOLO && refused:
		r.Missing = fmt.Sprintf("QEMU %v is built without COLO (%s)", t.version, unsupported.cause)
		r.Advice = adviceBuild
	case lacksCOLO:
		r.Missing = fmt.Sprintf("QEMU %v does not enter COLO mode (%s)", t.version, unsupported.cause)
		r.Advice = adviceFixed
	case t.epoch > probeEpochs:
		r.Missing = fmt.Sprintf("QEMU %v does not leave COLO mode: %s", t.version, q.Says(err))
	case t.armed && stuck && !t.kvm:
		r.Missing = fmt.Sprintf("QEMU %v hangs in checkpoint %d under emulation (TCG)", t.version, t.epoch)
		r.Advice = adviceTCG
	default:
		r.Missing = fmt.Sprintf("QEMU %v cannot take checkpoints here (in checkpoint %d): %s", t.version, t.epoch, q.Says(err))
	}
	return r
}

// unsupportedError is ErrUnsupported with its cause.
type unsupportedError struct{ cause error }

func (e unsupportedError) Error() string   { return ErrUnsupported.Error() + ": " + e.cause.Error() }
func (e unsupportedError) Unwrap() []error { return []error{ErrUnsupported, e.cause} }

// drain is a Sink that keeps nothing.
type drain struct{}

func (drain) Layout([]byte, []Block) error   { return nil }
func (drain) Page(int, uint64, []byte) error { return nil }
func (drain) Fill(int, uint64, byte) error   { return nil }

// alive is drain for the first copy, in which each page is progress: on a busy host it takes too long for one step.
type alive struct {
	drain
	progress func()
}

func (a alive) Page(int, uint64, []byte) error { a.progress(); return nil }
func (a alive) Fill(int, uint64, byte) error   { a.progress(); return nil }
