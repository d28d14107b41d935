package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage"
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

func TestTransferThatCannotBeFlushedDefinesNoGuest(t *testing.T) {
	for _, kind := range []core.Kind{core.CopyOff, core.MoveOff} {
		t.Run(string(kind), func(t *testing.T) {
			c := newOffCluster(t, true)
			c.begin(kind)
			r, err := c.borrow("g1", c.hello.Generation)
			must(t, err)
			defer r.users.Done()
			_ = r.disks.Fail(errors.New("a bad sector")) // It returns that error.
			err = r.completeOff()
			if err == nil || !strings.Contains(err.Error(), "flush the disks on h2") || len(c.defined) > 0 {
				t.Errorf("got %v and %d definitions, want a failed flush and none", err, len(c.defined))
			}
		})
	}
}

func TestIncompleteCopyIsNotPromotedForAMove(t *testing.T) {
	c := newOffCluster(t, true)
	c.begin(core.MoveOff)
	r, err := c.borrow("g1", c.hello.Generation)
	must(t, err)
	defer r.users.Done()
	if err := r.keepOff(); !errors.Is(err, storage.ErrIncomplete) || len(c.defined) > 0 {
		t.Errorf("got %v and %d definitions, want %v and none", err, len(c.defined), storage.ErrIncomplete)
	}
}

func TestCompleteCopyOfAGuestThatIsOffStaysComplete(t *testing.T) {
	c := newOffCluster(t, true)
	c.begin(core.CopyOff)
	must(t, c.finish())
	c.decide(core.CopiedOff)
	if c.withdrawCompleteness(t.Context(), c.guest()); !c.guest().Spare.Complete {
		t.Error("got an incomplete replica")
	}
}

func TestMoveRequestIsAnsweredOnlyIfItIsComplete(t *testing.T) {
	c := newCluster(t, false)
	for request, answered := range map[string]bool{`{"domain":"none"}` + "\n": true, "QEVM\n": false} {
		here, there := net.Pipe()
		go func() {
			defer there.Close()
			c.serveMove(there)
		}()
		_, err := here.Write([]byte(request))
		must(t, err)
		var answer node.MoveAnswer
		if err := node.ReadMoveMessage(here, &answer); (err == nil) != answered || (answer.Refused != "") != answered {
			t.Errorf("%q: got %+v and %v, want a refusal: %t", request, answer, err, answered)
		}
	}
}

func TestMoveIsNotAcknowledgedWithoutAPromotion(t *testing.T) {
	c := newOffCluster(t, true)
	c.begin(core.MoveOff)
	r, err := c.borrow("g1", c.hello.Generation)
	must(t, err)
	err = os.Mkdir(filepath.Join(filepath.Dir(r.disks.Path(0)), "replica.promoted"), 0o700)
	r.users.Done()
	must(t, err)
	if err := c.finish(); err == nil || len(c.defined) > 0 || !strings.Contains(c.guest().Transfer.Problem, "change the role") {
		t.Errorf("got %v, %+v and %d definitions, want a failed flush and none", err, c.guest().Transfer, len(c.defined))
	}
}

func TestNextCopyOfAStoppedGuestDeletesThePreviousOne(t *testing.T) {
	c := newOffCluster(t, true)
	for range 2 {
		c.begin(core.CopyOff)
		must(t, c.finish())
		c.decide(core.CopiedOff)
	}
	check.Until(t, "the previous copy is deleted", func() bool {
		copies, err := c.copiesOf(guestOf(c.guest()))
		return err == nil && len(copies) == 1 && copies[0].DirGeneration == c.hello.Generation
	})
}

func TestPromotedCopyOfAnUnfinishedMoveCanBeBooted(t *testing.T) {
	c := newOffCluster(t, true)
	c.begin(core.CopyOff)
	must(t, c.finish())
	c.decide(core.CopiedOff)
	c.begin(core.MoveOff)
	must(t, c.finish())

	p := c.guest()
	p.Primary, p.Former, p.Phase, p.Generation, p.Transfer = "h2", "h1", core.Recovering, p.Generation+2, core.Transfer{}
	r, err := c.loadCopy(p)
	if r == nil {
		t.Fatalf("got no copy and %v, want the promoted one", err)
	}
	defer r.disks.Close()
	must(t, r.disks.Freeze(p.Generation))
	must(t, r.disks.Sync())
}
