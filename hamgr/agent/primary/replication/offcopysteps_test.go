package replication

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/agent/primary/diskmirror"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/preflight"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/qos"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// attempt returns an attempt of the site's transfer that has read the guest's definition.
func (s *offSite) attempt(ctx context.Context) *offCopy {
	c := newOffCopy(ctx, s.node, s.Guest("g1"), nil)
	var err error
	c.info, err = s.node.Libvirt.Inspect(ctx, "g1")
	check.Must(s.t, err)
	return c
}

func siteWithTransfer(t *testing.T) *offSite {
	s := newOffSite(t)
	s.Do("g1", core.Command{Kind: core.CopyOff, Backup: "h3"})
	return s
}

func closedLibvirt(t *testing.T) *virt.Host {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	h.Close()
	return h
}

func TestCopyOffReportsItsFailure(t *testing.T) {
	s := siteWithTransfer(t)
	log := &strings.Builder{}
	s.node.Log = slog.New(slog.NewTextHandler(log, nil))
	check.Must(t, s.onGuest((*libvirt.Domain).Undefine))
	CopyOff(t.Context(), s.node, s.Guest("g1"), nil)
	if got := s.Guest("g1").Transfer.Problem; !strings.Contains(got, virt.ErrNoDomain.Error()) || !strings.Contains(log.String(), "could not copy") {
		t.Errorf("got the problem %q and the log %q, want %v", got, log, virt.ErrNoDomain)
	}
}

func TestOnlyTheDisksOfAGuestThatIsOffAreCheckedAsForARestart(t *testing.T) {
	s := siteWithTransfer(t)
	for disks, want := range map[bool]core.Mode{true: core.ModeRestart, false: core.Buffer} {
		p := s.Guest("g1")
		p.Disks = disks
		if got := newOffCopy(t.Context(), s.node, p, nil).policy; got.Mode != want || got.Backup != "h3" {
			t.Errorf("with disks %t: got the mode %s and the host %s, want %s and h3", disks, got.Mode, got.Backup, want)
		}
	}
}

func TestOnlyACopyNeedsARecordOfTheImages(t *testing.T) {
	for kind, fails := range map[core.Kind]bool{core.CopyOff: true, core.MoveOff: false} {
		t.Run(string(kind), func(t *testing.T) {
			s := newOffSite(t)
			s.at["hello"] = func() error {
				s.node.DataDir = os.DevNull
				return nil
			}
			s.at[string(core.CopyOffFailed)] = func() error {
				if !fails {
					t.Error("a complete move was reported as a failure")
				}
				return nil
			}
			if p := s.transfer(kind); strings.Contains(p.Transfer.Problem, "record the state of the images") != fails {
				t.Errorf("got %+v, want a failure: %t", p.Transfer, fails)
			}
		})
	}
}

func TestResultOfATransferIsProposedUntilItIsAnswered(t *testing.T) {
	for answer, want := range map[error]error{nil: nil, core.ErrWrongPhase: nil, unix.ETIMEDOUT: context.DeadlineExceeded} {
		t.Run(fmt.Sprint(answer), func(t *testing.T) {
			s, proposals := siteWithTransfer(t), 0
			s.node.Cluster = answeringCluster{s.Cluster, func() error {
				if proposals++; proposals > 3 {
					s.Do("g1", core.Command{Kind: core.CopyOffCancelled})
				}
				return answer
			}}
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), offPoll*3/2)
				defer cancel()
				err := s.attempt(ctx).reportSuccess()
				if !errors.Is(err, want) || proposals != map[bool]int{true: 1, false: 2}[want == nil] {
					t.Errorf("got %v after %d proposals, want %v", err, proposals, want)
				}
			})
		})
	}
}

// answeringCluster answers proposals without applying them.
type answeringCluster struct {
	*clustertest.Cluster
	answer func() error
}

func (c answeringCluster) Propose(context.Context, core.Command) error { return c.answer() }

func TestAttemptEndsWithItsTransfer(t *testing.T) {
	for name, end := range map[string]func(*core.Protection){
		"another attempt": func(p *core.Protection) { p.Generation++ },
		"a failure":       func(p *core.Protection) { p.Transfer.Problem = "no space" },
	} {
		t.Run(name, func(t *testing.T) {
			s := siteWithTransfer(t)
			synctest.Test(t, func(t *testing.T) {
				c := s.attempt(t.Context())
				defer c.close()
				c.workers.Go(c.followCluster)
				synctest.Wait()
				check.Must(t, context.Cause(c.ctx))
				s.Edit("g1", end)
				if synctest.Wait(); !errors.Is(context.Cause(c.ctx), errTransferOver) {
					t.Errorf("got %v, want %v", context.Cause(c.ctx), errTransferOver)
				}
			})
		})
	}
}

func TestUnreachableLibvirtPreventsOnlyTheCommit(t *testing.T) {
	s, closed := siteWithTransfer(t), closedLibvirt(t)
	synctest.Test(t, func(t *testing.T) {
		c := s.attempt(t.Context())
		defer c.close()
		s.node.Libvirt = closed
		c.workers.Go(c.followGuest)
		time.Sleep(3 * offPoll)
		if err := c.checkUnchanged(); err == nil || errors.Is(err, errNotOff) || c.ctx.Err() != nil {
			t.Errorf("got %v and the end %v, want libvirt's error and no end", err, context.Cause(c.ctx))
		}
	})
}

func TestUnreadableDefinitionIsAChange(t *testing.T) {
	for _, pair := range [][2]string{{"<", bareXML}, {bareXML, "<"}, {"<", ">"}} {
		if sameDefinition(pair[0], pair[1]) || !sameDefinition(pair[0], pair[0]) {
			t.Errorf("%q: want each definition to equal only itself", pair)
		}
	}
	titled := strings.Replace(bareXML, "</uuid>", "</uuid><title>mail</title>", 1)
	if sameDefinition(titled, bareXML) {
		t.Error("a user's title was ignored")
	}
}

func TestTransferWaitsForItsTurn(t *testing.T) {
	s := siteWithTransfer(t)
	c := s.attempt(t.Context())
	s.node.Copies = nil
	c.abort(errTransferOver)
	if err := c.send(); fmt.Sprint(err) != errTransferOver.Error() {
		t.Errorf("got %v, want %v", err, errTransferOver)
	}
}

func TestOnlyTheStoppedGuestItselfIsInspected(t *testing.T) {
	s := siteWithTransfer(t)
	c := s.attempt(t.Context())
	check.Must(t, s.onGuest(func(d *libvirt.Domain) error { return errors.Join(d.Create(), d.ManagedSave(0)) }))
	check.Must(t, c.inspect()) // Only a move loses the saved memory.
	c.policy.UUID = "another"
	if err := c.inspect(); !errors.Is(err, errNotOff) {
		t.Errorf("got %v for another guest with its name, want %v", err, errNotOff)
	}
	c.policy.UUID = offUUID
	check.Must(t, s.start())
	if err := c.inspect(); !errors.Is(err, errNotOff) {
		t.Errorf("got %v for a running guest, want %v", err, errNotOff)
	}
}

func TestTransferRecordsTheDisksAsASessionWould(t *testing.T) {
	s := siteWithTransfer(t)
	c, disks := s.attempt(t.Context()), []image.Disk{s.disk}
	pool := `<pool type="dir"><name>fast</name><target><path>` + filepath.Dir(s.image) + `</path></target></pool>`
	conn, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer conn.Close()
	created, err := conn.StoragePoolCreateXML(pool, 0)
	check.Must(t, err)
	defer func() { check.Must(t, errors.Join(created.Destroy(), created.Free())) }()

	check.Must(t, c.prepare(disks))
	own, err := image.OwnImages(s.node.Libvirt, offUUID)
	if p := s.Guest("g1"); err != nil || own["vda"].Path != s.image || disks[0].Pool != "fast" || p.Memory != 64<<20 {
		t.Errorf("got %+v (%v), the pool %q and %d bytes, want the image, its pool and 64 MiB", own, err, disks[0].Pool, p.Memory)
	}

	s.at[string(core.Resized)] = func() error {
		c.abort(errTransferOver)
		return nil
	}
	if err := c.prepare(disks); !errors.Is(err, errTransferOver) {
		t.Errorf("got %v, want %v", err, errTransferOver)
	}
}

func TestOldReplicaIsWithdrawnBeforeATransfer(t *testing.T) {
	for name, c := range map[string]struct {
		complete, redefined, edited bool
		want                        error
	}{
		"another image":       {true, true, false, core.ErrWrongPhase},
		"other settings":      {true, false, true, nil},
		"the same image":      {true, false, false, nil},
		"a replica with gaps": {false, true, false, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := siteWithTransfer(t)
			s.Edit("g1", func(p *core.Protection) { p.Spare = core.Spare{Node: "h2", Complete: c.complete} })
			recorded := s.disk
			if c.redefined {
				recorded.Image.Path += ".old"
				check.Must(t, os.WriteFile(recorded.Image.Path, nil, 0o600))
			}
			images := diskmirror.ObserveOff([]image.Disk{recorded})
			if c.edited {
				images = images.WithSettings(virt.Info{XML: "<domain><memory>1</memory></domain>"})
			}
			check.Must(t, images.Record(s.node, offUUID, "first"))
			s.at[string(core.SpareFound)] = func() error { return core.ErrWrongPhase }
			if err := s.attempt(t.Context()).prepare([]image.Disk{s.disk}); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestLostFirmwareStateIsNotCopied(t *testing.T) {
	s := siteWithTransfer(t)
	s.Edit("g1", func(p *core.Protection) { p.Spare = core.Spare{Node: "h2", Complete: true} })
	variables := filepath.Join(t.TempDir(), "VARS.fd")
	check.Must(t, os.WriteFile(variables, nil, 0o600))
	c := s.attempt(t.Context())
	c.info.Domain = &libvirtxml.Domain{OS: &libvirtxml.DomainOS{NVRam: &libvirtxml.DomainNVRam{NVRam: variables}}}
	check.Must(t, diskmirror.ObserveOff([]image.Disk{s.disk}).WithSettings(c.info).Record(s.node, offUUID, "first"))

	check.Must(t, os.Remove(variables))
	if err := c.prepare([]image.Disk{s.disk}); !errors.Is(err, errFirmwareLost) {
		t.Errorf("got %v, want %v", err, errFirmwareLost)
	}
}

func TestTransferIsBulkTraffic(t *testing.T) {
	s := siteWithTransfer(t)
	c := s.attempt(t.Context())
	c.conn, _ = tcpPair(t)
	c.connect, c.accepted = func(wire.Hello) error { return nil }, s.accepted
	check.Must(t, qos.Set(c.conn, qos.Bulk))
	want := classOf(t, c.conn)
	check.Must(t, qos.Set(c.conn, qos.Default))
	if check.Must(t, c.greet(nil)); classOf(t, c.conn) != want {
		t.Errorf("got the class %v, want %v", classOf(t, c.conn), want)
	}
}

// classOf returns the type of service and the priority of a connection.
func classOf(t *testing.T, conn net.Conn) (class [2]int) {
	raw, err := conn.(syscall.Conn).SyscallConn()
	check.Must(t, err)
	check.Must(t, raw.Control(func(fd uintptr) {
		class[0], _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_TOS)
		class[1], _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY)
	}))
	return class
}

func TestAnswerToAMoveRequest(t *testing.T) {
	for answer, want := range map[string]string{
		"{}\n":                    "<nil>",
		`{"refused":"no"}` + "\n": "no",
		"{}":                      "h2 did not confirm that it accepts the guest: EOF",
	} {
		here, there := net.Pipe()
		go func() {
			defer there.Close()
			if node.ReadMoveMessage(there, new(node.MoveRequest)) == nil {
				_, _ = there.Write([]byte(answer)) // The other end notices a failure.
			}
		}()
		w := &diskWrites{link: &link{policy: core.Protection{Owner: core.Owner{Backup: "h2"}}}}
		if got := fmt.Sprint(w.requestMove(here, preflight.RunsOn{})); got != want {
			t.Errorf("%q: got %s, want %s", answer, got, want)
		}
	}
}

func TestHelloSaysWhetherADiskIsSuspect(t *testing.T) {
	s := siteWithTransfer(t)
	c := s.attempt(t.Context())
	c.connect = func(hello wire.Hello) error {
		s.hello = hello
		return unix.ECONNREFUSED
	}
	for _, want := range []bool{false, true} {
		if err := c.greet([]image.Disk{s.disk}); !errors.Is(err, unix.ECONNREFUSED) || s.hello.Suspect != want {
			t.Errorf("got %v and a suspect: %t, want %t", err, s.hello.Suspect, want)
		}
		s.node.Storage.NoteFailure(s.image, "a bad sector")
	}
}
