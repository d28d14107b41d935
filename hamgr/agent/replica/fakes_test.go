package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/hamgr/agent/diskstore"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/bridge"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

const (
	guestMemory = 16 << 20
	guestRAM    = "guest-ram" // the name of the memory file
	guestXML    = `<domain type="qemu"><name>g1</name><uuid>u</uuid><memory unit="MiB">16</memory></domain>`
)

// cluster is a site that serves real connections. It plays the primary of g1 and the agent of h2, and starts a fakeQEMU
// for each standby.
type cluster struct {
	*site
	listener net.Listener
	shutDown func() // stops the daemon, and returns when Serve has
	hello    wire.Hello
	activate func(context.Context) error // replaces the loading of a checkpoint

	conn    net.Conn
	primary *wire.Sender
	epoch   uint64

	started sync.Mutex // guards qemus
	qemus   []*fakeQEMU
}

func newCluster(t *testing.T, withDisk bool) *cluster {
	c := &cluster{site: emptySite(t, core.Buffer, t.TempDir()), activate: func(context.Context) error { return nil }}
	c.owner, c.startStandby = c, c.startQEMU
	c.hello = wire.Hello{Domain: "g1", UUID: "u", DomainXML: guestXML, MemoryBytes: guestMemory}
	if withDisk {
		c.hello.Disks = []wire.Disk{{Target: "vda", Size: 1 << 20}}
	}

	var err error
	c.listener, err = net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan struct{})
	go func() { c.Serve(ctx, c.listener); close(served) }()
	c.shutDown = func() {
		cancel()
		c.listener.Close()
		check.Receive(t, served, "the daemon stops")
	}
	t.Cleanup(func() {
		c.hangUp()
		c.shutDown()
		for _, q := range c.processes() {
			q.kill()
		}
	})
	return c
}

func (c *cluster) AwaitEnded(context.Context, string) error                   { return nil }
func (c *cluster) Restoring(core.Protection, []virt.NIC, [][2]netip.AddrPort) {}
func (c *cluster) Delivered(string, input.RecorderStats)                      {}
func (c *cluster) Stood(string, time.Duration)                                {}

func (c *cluster) Restored(_ core.Protection, _ *bufferqdisc.Gate, command core.Command) {
	c.Propose(context.Background(), command)
}

// reconcile passes the cluster's state to the host, as the agent does.
func (c *cluster) reconcile() {
	s := c.State()
	c.TakeOver(s.Protections["g1"])
	c.Update(s)
}

func (c *cluster) decide(kind core.Kind) {
	c.t.Helper()
	c.apply(core.Command{Kind: kind})
	c.reconcile()
}

// dial makes h2 the backup host in a new generation, and connects to it.
func (c *cluster) dial() {
	c.t.Helper()
	c.hangUp()
	c.apply(core.Command{Kind: core.Assign, Backup: "h2"})
	c.hello.Generation, c.epoch = c.guest().Generation, 0
	c.hello.Session = fmt.Sprint("session", c.hello.Generation)
	var err error
	c.conn, err = net.Dial("tcp", c.listener.Addr().String())
	must(c.t, err)
	c.conn.SetDeadline(time.Now().Add(check.Patience))
	c.primary = wire.NewSender(c.conn)
}

func (c *cluster) hangUp() {
	if c.primary != nil {
		c.primary.Close()
	}
}

func (c *cluster) sendHello() error {
	_, err := c.primary.Hello(c.t.Context(), c.hello)
	return err
}

func (c *cluster) sendLayout() error {
	return c.primary.Layout(wire.Layout{Blocks: []wire.Block{{Name: "pc.ram", Size: guestMemory}, {Name: "rom", Size: 1 << 16}}})
}

func (c *cluster) sendPages() error {
	var pages wire.Pages
	pages.AddFill(0, 0, 1)
	return c.primary.Flush(c.t.Context(), &pages)
}

// sendDisk sends the one write of the next epoch.
func (c *cluster) sendDisk() error {
	if len(c.hello.Disks) == 0 {
		return nil
	}
	return c.primary.Disk(c.t.Context(), c.epoch+1, []wire.DiskWrite{{Length: 4096, Data: make([]byte, 4096)}})
}

// sendCheckpoint ends the epoch of sendDisk, and returns the answer.
func (c *cluster) sendCheckpoint() (wire.Committed, error) {
	c.epoch++
	checkpoint := wire.NewCheckpoint()
	checkpoint.Reset(c.epoch)
	checkpoint.SetDeviceState([]byte("devices\x00"))
	checkpoint.DiskWrites = uint64(len(c.hello.Disks))
	if err := c.primary.Ship(c.t.Context(), checkpoint); err != nil {
		return wire.Committed{}, err
	}
	return c.primary.WaitCommit(c.t.Context())
}

func (c *cluster) checkpoint() wire.Committed {
	c.t.Helper()
	must(c.t, c.sendDisk())
	answer, err := c.sendCheckpoint()
	must(c.t, err)
	return answer
}

// protect starts a session, and returns after its first commit.
func (c *cluster) protect() {
	c.t.Helper()
	c.dial()
	must(c.t, errors.Join(c.sendHello(), c.sendLayout()))
	c.checkpoint()
	c.decide(core.Synced)
}

func (c *cluster) slotState() state {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.slots["g1"]; s != nil {
		return s.state
	}
	return empty
}

func (c *cluster) awaitState(want state) {
	c.t.Helper()
	check.Until(c.t, fmt.Sprint("the slot reaches state ", want), func() bool { return c.slotState() == want })
}

func (c *cluster) processes() []*fakeQEMU {
	c.started.Lock()
	defer c.started.Unlock()
	return c.qemus
}

// fakeQEMU is a process that holds a guest's memory file and tap device.
type fakeQEMU struct {
	cluster *cluster
	process *os.Process
	exited  chan struct{}
	ended   chan struct{}
	end     func()
	settled chan struct{}

	preloaded, activated bytes.Buffer // the two parts of its stream
}

func (c *cluster) startQEMU(context.Context, *virt.Host, standby.Spec) (*standby.Standby, qemu, error) {
	fd, err := unix.MemfdCreate(guestRAM, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, nil, err
	}

	s, command := &standby.Standby{Name: "g1"}, exec.Command("sleep", "600")
	command.ExtraFiles = []*os.File{os.NewFile(uintptr(fd), guestRAM)}
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	defer command.ExtraFiles[0].Close()

	if c.hello.InputNICs > 0 {
		s.NICs = []virt.NIC{{Tap: "tap0", MAC: "52:54:00:00:00:01"}}
		if fd, err = bridge.OpenTAP("tap0"); err != nil {
			return nil, nil, err
		}
		command.ExtraFiles = append(command.ExtraFiles, os.NewFile(uintptr(fd), "tap0"))
		defer command.ExtraFiles[1].Close()
	}
	if err := command.Start(); err != nil {
		return nil, nil, err
	}

	q := &fakeQEMU{cluster: c, process: command.Process, exited: make(chan struct{}), ended: make(chan struct{})}
	q.settled = make(chan struct{}, 1)
	q.end = sync.OnceFunc(func() { close(q.ended) })
	s.RAMFiles = map[string]string{"pc.ram": q.ramFile()}
	go func() {
		command.Wait()
		close(q.exited)
		q.end()
	}()

	c.started.Lock()
	defer c.started.Unlock()
	c.qemus = append(c.qemus, q)
	return s, q, nil
}

func (q *fakeQEMU) ramFile() string { return fmt.Sprintf("/proc/%d/fd/3", q.process.Pid) }

// allocated returns how many bytes of the guest's memory are allocated.
func (q *fakeQEMU) allocated() int64 {
	var st unix.Stat_t
	must(q.cluster.t, unix.Stat(q.ramFile(), &st))
	return st.Blocks * 512
}

func (q *fakeQEMU) kill() {
	q.process.Kill()
	<-q.exited
}

func (q *fakeQEMU) Takes(context.Context, []apiv1.Block) error { return nil }
func (q *fakeQEMU) Ended() <-chan struct{}                     { return q.ended }
func (q *fakeQEMU) MakeEssential()                             {}
func (q *fakeQEMU) StaySuspended(context.Context) error        { return nil }
func (q *fakeQEMU) Settle(context.Context) error               { wait.Notify(q.settled); return nil }
func (q *fakeQEMU) Discard() error                             { q.kill(); return nil }

func (q *fakeQEMU) Follow(context.Context, string, string, string) ([]string, error) { return nil, nil }

func (q *fakeQEMU) Activate(ctx context.Context, write func(io.Writer) error) error {
	defer q.end()
	return errors.Join(write(&q.activated), q.cluster.activate(ctx))
}

// site is the backup host h2 of guest g1, with disk_dir on a volume that can fail, and its cluster.
type site struct {
	*Host
	*clustertest.Cluster
	t      *testing.T
	volume *volume.Volume
}

func (c *site) guest() core.Protection { return c.Guest("g1") }

// edit changes the cluster's record of g1 without a command, and returns the result.
func (c *site) edit(change func(*core.Protection)) core.Protection {
	c.Edit("g1", change)
	return c.guest()
}

// put adds or replaces a guest without a command.
func (c *site) put(p core.Protection) { c.Edit(p.Domain, func(old *core.Protection) { *old = p }) }

// forget removes a guest without a trace.
func (c *site) forget(name string) { c.EditState(func(s *core.State) { delete(s.Protections, name) }) }

// toldDuring returns what the host proposes because of do.
func (c *site) toldDuring(do func()) []core.Command {
	c.ClearProposed()
	do()
	c.work.Wait()
	return c.Proposed()
}

// wantTold checks the kinds of the commands that the host proposes because of do.
func (c *site) wantTold(do func(), want ...core.Kind) {
	c.t.Helper()
	told := c.toldDuring(do)
	if !slices.EqualFunc(told, want, func(command core.Command, kind core.Kind) bool { return command.Kind == kind }) {
		c.t.Errorf("got the commands %+v, want %v", told, want)
	}
}

func (c *site) apply(commands ...core.Command) {
	c.t.Helper()
	for _, command := range commands {
		command.Domain, command.Generation = "g1", c.guest().Generation
		must(c.t, c.Apply(command))
	}
}

// connect starts a session in a new generation. Its writes consist of the session's name.
func (c *site) connect(session string, size uint64, known ...wire.Moment) *replica {
	c.t.Helper()
	c.apply(core.Command{Kind: core.Assign, Backup: "h2"})
	s := newReplica(c.Host, wire.Hello{
		Domain: "g1", UUID: "u", Generation: c.guest().Generation, Session: session, Known: known, Boot: true,
		Disks: []wire.Disk{{Target: "vda", Size: size}},
	})
	must(c.t, s.openDisks())
	c.t.Cleanup(func() { s.disks.Close() })
	must(c.t, s.prepareDisks())
	write(c.t, s)
	return s
}

// round runs each janitor once.
func (c *site) round() {
	c.startRounds(c.State())
	c.work.Wait()
}

func (c *site) commit(s *replica) {
	c.t.Helper()
	s.disks.Expect(1, 1)
	must(c.t, s.disks.Commit(1))
	c.apply(core.Command{Kind: core.Synced})
}

func (c *site) flush(s *replica) {
	c.t.Helper()
	check.Until(c.t, "the replica is flushed", s.flushOnce)
	c.work.Wait()
}

func (c *site) wantStates(want ...core.CopyState) {
	c.t.Helper()
	copies, err := c.copiesOf(diskstore.Guest{Name: "g1", UUID: "u"})
	must(c.t, err)
	var got []core.CopyState
	for _, found := range copies {
		got = append(got, found.State)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("got copies %v, want %v", got, want)
	}
}

func (c *site) wantEvent(kind core.Kind, text string) {
	c.t.Helper()
	events := c.State().Events
	if !slices.ContainsFunc(events, func(e core.Event) bool { return e.Kind == kind && strings.Contains(e.Cause, text) }) {
		c.t.Errorf("got events %+v, want %s with %q", events, kind, text)
	}
}

// loseWrite makes the device lose a write to the replica's image.
func (c *site) loseWrite(s *replica) {
	c.t.Helper()
	f, err := os.OpenFile(s.disks.Path(0), os.O_WRONLY, 0)
	must(c.t, err)
	defer f.Close()
	must(c.t, c.volume.FillPool())
	_, err = f.WriteAt(bytes.Repeat([]byte("x"), 4096), 1<<19)
	must(c.t, err)
	if f.Sync() == nil {
		c.t.Fatal("got no error from the full device, want one")
	}
	must(c.t, c.volume.Heal())
}

func (c *site) reboot(s *replica) {
	c.t.Helper()
	must(c.t, c.volume.CutPower())
	s.disks.Close()
	must(c.t, c.volume.PowerOn())
	before := storage.BootID
	storage.BootID = func() string { return before() + "+" }
	c.t.Cleanup(func() { storage.BootID = before })
	must(c.t, c.Propose(c.t.Context(), core.Command{Kind: core.RegisterNode, Node: &core.Node{
		Name: "h2", ID: "h2", Addr: "h2", RunID: core.NewRunID("again"), Boot: storage.BootID(),
	}}))
}

// emptySite returns a site whose guest runs alone on h1.
func emptySite(t *testing.T, mode core.Mode, diskDir string) *site {
	c := &site{Cluster: clustertest.New(t, "h1", "h2", "h3"), t: t}
	p := core.Protection{Order: core.Order{Domain: "g1", UUID: "u", Mode: mode, Disks: true}}
	p.Owner = core.Owner{Primary: "h1", Phase: core.Solo, Generation: 1, DisksSince: 1}
	c.put(p)

	config := node.Config{
		Name: "h2", RunDir: t.TempDir(), DataDir: t.TempDir(), MemoryDir: t.TempDir(), DiskDir: diskDir,
		Log: slog.New(slog.DiscardHandler),
	}
	n := node.New(config, c)
	var err error
	n.Libvirt, err = virt.Open(t.Context(), "test:///default")
	must(t, err)
	c.Host = New(n, nil)
	t.Cleanup(func() {
		c.work.Wait()
		n.Libvirt.Close()
	})
	return c
}

// newSite returns a site whose replica has had its first commit and flush, and is protecting the guest.
func newSite(t *testing.T) (*site, *replica) {
	v := volume.ForTest(t, 64<<20)
	c := emptySite(t, core.ModeRestart, v.Dir())
	c.volume = v
	s := c.connect("a", 1<<20)
	c.commit(s)
	c.flush(s)
	return c, s
}

// enlist puts a replica into a slot that has no goroutine, so that the test can take its steps.
func enlist(r *replica) *slot {
	s := &slot{host: r.host, name: r.hello.Domain, state: receiving, replica: r}
	r.host.slots[s.name] = s
	return s
}

// loggedDuring returns what the host logs because of do.
func (c *site) loggedDuring(do func()) string {
	c.work.Wait()
	var log strings.Builder
	before := c.node.Log
	c.node.Log = slog.New(slog.NewTextHandler(&log, nil))
	do()
	c.work.Wait()
	c.node.Log = before
	return log.String()
}
