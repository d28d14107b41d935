package driver

import (
	"context"
	"os/exec"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// localHost runs commands on this machine.
type localHost struct{ Host }

func (localHost) Command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

func (h localHost) Exec(ctx context.Context, args ...string) (string, error) {
	output, err := h.Command(ctx, args...).CombinedOutput()
	return string(output), err
}

// fakeLab records what a driver does, and runs nothing.
type fakeLab struct {
	calls   []string
	hostErr error   // returned by all operations of a host
	replies []reply // to the status requests; the last one repeats
}

type reply struct {
	status apiv1.Status
	err    error
}

func (f *fakeLab) driver(slowdown int) *Driver {
	return New(Lab{
		Nodes:    []string{"h1", "h2"},
		Host:     func(name string) Host { return fakeHost{lab: f, name: name} },
		Status:   f.status,
		Slowdown: slowdown,
	})
}

func (f *fakeLab) status(_ context.Context, host string) (apiv1.Status, error) {
	f.calls = append(f.calls, "status "+host)
	next := f.replies[0]
	if len(f.replies) > 1 {
		f.replies = f.replies[1:]
	}
	return next.status, next.err
}

type fakeHost struct {
	Host
	lab  *fakeLab
	name string
}

func (h fakeHost) Exec(_ context.Context, args ...string) (string, error) {
	h.lab.calls = append(h.lab.calls, "exec "+h.name+" "+args[len(args)-1])
	return "", h.lab.hostErr
}

func (h fakeHost) PowerOff() (time.Time, error) {
	h.lab.calls = append(h.lab.calls, "power off "+h.name)
	return time.Now(), h.lab.hostErr
}

// guest returns the status of a guest whose replica is on h2.
func guest(phase core.Phase, primary string, generation uint64) apiv1.ProtectionStatus {
	var g apiv1.ProtectionStatus
	g.Phase, g.Primary, g.Backup, g.Generation = phase, primary, "h2", generation
	return g
}

func replyWith(guests ...apiv1.ProtectionStatus) reply {
	return reply{status: apiv1.Status{Protections: guests}}
}
