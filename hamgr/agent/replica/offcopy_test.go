package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// offCluster is a cluster whose guest is off.
type offCluster struct {
	*cluster
	defined chan standby.Spec
}

func newOffCluster(t *testing.T, withDisk bool) *offCluster {
	c := &offCluster{newCluster(t, withDisk), make(chan standby.Spec, 4)}
	c.TryBoot = func(context.Context, *virt.Host, standby.Spec) error { return errors.New("a QEMU was started") }
	c.Define = func(_ context.Context, _ *virt.Host, spec standby.Spec) error {
		c.defined <- spec
		return nil
	}
	c.edit(func(p *core.Protection) { p.Disks = withDisk })
	c.apply(core.Command{Kind: core.ShutDown})
	return c
}

// begin starts a transfer of the given kind to h2.
func (c *offCluster) begin(kind core.Kind) wire.Accepted {
	c.t.Helper()
	c.apply(core.Command{Kind: kind, Backup: "h2"})
	c.hello.Boot, c.hello.Off, c.hello.Move = true, true, kind == core.MoveOff
	c.hello.Generation = c.guest().Generation
	c.hello.Session = fmt.Sprint("session", c.hello.Generation)
	accepted, err := c.greet()
	must(c.t, err)
	return accepted
}

func (c *offCluster) greet() (accepted wire.Accepted, err error) {
	c.conn, err = net.Dial("tcp", c.listener.Addr().String())
	must(c.t, err)
	c.conn.SetDeadline(time.Now().Add(check.Patience))
	c.primary, c.epoch = wire.NewSender(c.conn), 0
	return c.primary.Hello(c.t.Context(), c.hello)
}

// finish sends the only epoch, and ends the session.
func (c *offCluster) finish() error {
	defer c.leave()
	end := wire.NewCheckpoint()
	end.Reset(1)
	end.DiskWrites = uint64(len(c.hello.Disks))
	if err := errors.Join(c.sendDisk(), c.primary.End(c.t.Context(), end)); err != nil {
		return err
	}
	_, err := c.primary.WaitCommit(c.t.Context())
	return err
}

func (c *offCluster) leave() {
	c.hangUp()
	c.awaitState(empty)
}

func (c *offCluster) wantBootable(role core.CopyRole) {
	c.t.Helper()
	found, _, err := c.newestBootable(c.guest())
	if err != nil || found.Role != role || found.DirGeneration != c.hello.Generation {
		c.t.Fatalf("got %+v and %v, want a bootable copy with the role %s", found, err, role)
	}
}

func TestCopyOfAGuestThatIsOffBecomesItsDisks(t *testing.T) {
	c := newOffCluster(t, true)
	if a := c.begin(core.CopyOff); !a.Off || a.Since != nil {
		t.Errorf("got %+v, want a full copy", a)
	}
	must(t, c.finish())
	c.wantBootable(core.RoleReplica)
	if _, err := c.greet(); !strings.Contains(fmt.Sprint(err), "copied in this generation before") || len(c.defined) > 0 {
		t.Errorf("got %v for a repeated session and %d definitions, want a refusal and none", err, len(c.defined))
	}
	c.leave()
	c.decide(core.CopiedOff)

	c.hello.Known = []wire.Moment{{Session: c.hello.Session, Epoch: 1}}
	if a := c.begin(core.MoveOff); a.Since == nil {
		t.Errorf("got %+v, want the replica to be reused", a)
	}
	must(t, c.finish())
	c.wantBootable(core.RolePrimary)
	if spec := check.Receive(t, c.defined, "a definition"); !strings.HasPrefix(spec.Disks["vda"].Path, c.node.DiskDir) {
		t.Errorf("got the disks %+v, want those of the copy", spec.Disks)
	}

	if c.withdrawCompleteness(t.Context(), c.guest()); !c.guest().Spare.Complete {
		t.Error("got an incomplete replica during the move")
	}
	c.decide(core.CopyOffCancelled)
	if c.withdrawCompleteness(t.Context(), c.guest()); c.guest().Spare.Complete {
		t.Error("got a complete replica, although the guest can be started from it here")
	}
}

func TestMoveOfAGuestWithoutDisks(t *testing.T) {
	c := newOffCluster(t, false)
	c.begin(core.MoveOff)
	must(t, c.finish())
	check.Receive(t, c.defined, "a definition")
	c.wantStates()
}

func TestMoveIsNotAcknowledgedWithoutADefinition(t *testing.T) {
	c := newOffCluster(t, true)
	c.Define = func(context.Context, *virt.Host, standby.Spec) error { return errors.New("libvirt is down") }
	c.begin(core.MoveOff)
	if err := c.finish(); err == nil || c.guest().Transfer.Problem != "define the guest on h2: libvirt is down" {
		t.Errorf("got %v and %+v, want no commit, and the cause in the cluster's state", err, c.guest().Transfer)
	}
}

func TestInterruptedTransferIsContinued(t *testing.T) {
	c := newOffCluster(t, true)
	c.begin(core.MoveOff)
	must(t, c.sendDisk())
	c.leave()
	c.wantStates(core.CopyInconsistent)
	if a := c.begin(core.MoveOff); !a.Older || len(c.defined) > 0 {
		t.Errorf("got %+v and %d definitions, want checksums and none", a, len(c.defined))
	}

	c.decide(core.Started)
	c.awaitState(empty)
	if err := c.finish(); err == nil || len(c.defined) > 0 {
		t.Errorf("got %v and %d definitions after a start, want an error and none", err, len(c.defined))
	}
}

func TestFullDiskEndsATransfer(t *testing.T) {
	c := newOffCluster(t, true)
	c.begin(core.CopyOff)
	r, err := c.borrow("g1", c.hello.Generation)
	must(t, err)
	defer r.users.Done()
	(&receiver{host: c.Host, replica: r}).reportFullDisk()
	if got := c.guest().Transfer.Problem; !strings.Contains(got, "h2 has no space left") {
		t.Errorf("got the problem %q, want a full disk", got)
	}
}

func TestFailingMovesLeaveOneCopy(t *testing.T) {
	c := newOffCluster(t, true)
	c.Define = func(context.Context, *virt.Host, standby.Spec) error { return errors.New("invalid definition") }
	for range 3 {
		c.begin(core.MoveOff)
		if err := c.finish(); err == nil {
			t.Fatal("got a commit, want none")
		}
	}
	check.Until(t, "the earlier copies are deleted", func() bool {
		copies, err := c.copiesOf(guestOf(c.guest()))
		return err == nil && len(copies) == 1
	})
	c.wantBootable(core.RolePrimary)
}
