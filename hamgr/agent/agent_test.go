package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/internal/poolmarker"
	"github.com/hamgr/hamgr/test/check"
)

type noCluster struct{}

func (noCluster) State() core.State                           { return core.State{} }
func (noCluster) Watch() (<-chan struct{}, func())            { return nil, func() {} }
func (noCluster) Propose(context.Context, core.Command) error { return nil }

// newAgent returns the agent of the host h1, without libvirt.
func newAgent(t *testing.T) *Agent {
	return New(node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
	}, noCluster{}))
}

// bench is a host with libvirt's own test driver, which has no QEMU.
type bench struct {
	*testing.T
	a    *Agent
	away bool // the guest's current host is unreachable
}

func newBench(t *testing.T) *bench {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	t.Cleanup(func() { h.Close() })
	h.Images.Own = t.TempDir()
	b := &bench{T: t}
	t.Cleanup(b.clear)
	b.a = newAgent(t)
	b.a.node.Host = func(core.Node) hosts.Host { return hoststest.Local(owner{b: b}) }
	b.a.node.Libvirt, b.a.ctx = h, t.Context()
	return b
}

// owner is the guest's current host, on which the guest has been deleted.
type owner struct {
	b *bench
}

func (o owner) Definition(context.Context, string) (string, error) {
	if o.b.away {
		return "", errors.New("no route to host")
	}
	return "", virt.ErrNoDomain
}

// clear removes the test's domains, because all connections to the test driver share them, and libvirt may keep a
// connection open after Close.
func (b *bench) clear() {
	c, err := libvirt.NewConnect("test:///default")
	b.must(err)
	defer c.Close()
	all, err := c.ListAllDomains(0)
	b.must(err)
	for _, d := range all {
		if name, err := d.GetName(); err != nil || name == "test" { // the driver's own
			continue
		}
		if runs, _ := d.IsActive(); runs {
			b.must(d.Destroy())
		}
		b.must(d.UndefineFlags(libvirt.DOMAIN_UNDEFINE_SNAPSHOTS_METADATA))
	}
}

func (b *bench) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

const (
	oldUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a01"
	newUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a02"
)

func guestXML(name, uuid string, memoryKiB uint64, devices string) string {
	return fmt.Sprintf(`<domain type="test"><name>%s</name><uuid>%s</uuid><memory>%d</memory>
<os><type arch="x86_64">hvm</type></os><devices>%s</devices></domain>`, name, uuid, memoryKiB, devices)
}

// define defines the guest web1.
func (b *bench) define(devices string) {
	b.Helper()
	b.must(b.a.node.Libvirt.Define(b.Context(), guestXML("web1", oldUUID, 65536, devices)))
}

// ranHere defines a guest that was protected while it ran here.
func (b *bench) ranHere(name string) {
	b.Helper()
	h, ctx := b.a.node.Libvirt, b.Context()
	b.must(h.Define(ctx, guestXML(name, oldUUID, 65536, "")))
	b.must(definition.StartDefined(ctx, h, name, ""))
	b.must(definition.Record(ctx, h, name))
	b.must(h.Destroy(ctx, name))
}

// failingLibvirt returns a connection on which every call fails.
func failingLibvirt(t *testing.T) *virt.Host {
	h, err := virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	h.Close()
	return h
}

func captureLog(a *Agent) *strings.Builder {
	log := &strings.Builder{}
	a.node.Log = slog.New(slog.NewTextHandler(log, nil))
	return log
}

func errorOf[T any](_ T, err error) error { return err }

func TestRequestsFailUntilTheAgentHasStarted(t *testing.T) {
	a := newAgent(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for request, err := range map[string]error{
		"ChangeSnapshot":   errorOf(a.ChangeSnapshot(ctx, "web1", "root", apiv1.SnapshotChangeRequest{})),
		"CheckMigration":   errorOf(a.CheckMigration(ctx, apiv1.Needs{})),
		"Console":          errorOf(a.Console(ctx, "web1", "root", apiv1.ConsoleRequest{})),
		"CPUModel":         errorOf(a.CPUModel(ctx, "kvm")),
		"Disks":            errorOf(a.Disks(ctx, "web1", nil)),
		"Domain":           errorOf(a.Domain(ctx, "web1", 0)),
		"Follow":           errorOf(a.Follow(ctx, "web1", apiv1.GuestChange{})),
		"GuestSnapshots":   errorOf(a.GuestSnapshots(ctx, "web1", oldUUID)),
		"MoveDisks":        errorOf(a.MoveDisks(ctx, "web1", apiv1.DiskMoveRequest{})),
		"Needs":            errorOf(a.Needs(ctx, "web1", false)),
		"Places":           errorOf(a.Places(ctx, "web1", oldUUID, nil)),
		"ReplicaChecksums": errorOf(a.ReplicaChecksums(ctx, "web1", apiv1.ChecksumRequest{})),
		"StalledStorage":   errorOf(a.StalledStorage(ctx, "web1", nil)),
		"an action":        a.logAction(ctx, "web1", core.ConsoleOpened, ""),
	} {
		if want := a.notStarted().Error(); err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %s", request, err, want)
		}
	}
}

// onOwnHost runs the test in a child process that has an empty /run, and a network with only a loopback device. It
// returns true in that child.
func onOwnHost(t *testing.T) bool {
	const variable = "HAMGR_TEST_OWN_HOST"
	check.NeedRoot(t)
	if os.Getenv(variable) != "" {
		check.Must(t, syscall.Mount("tmpfs", "/run", "tmpfs", 0, "size=1m"))
		loopback, err := netlink.LinkByName("lo")
		check.Must(t, err)
		check.Must(t, netlink.LinkSetUp(loopback))
		return true
	}

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"=1")
	// With Unshareflags, Go also makes the child's mounts private.
	child.SysProcAttr = &syscall.SysProcAttr{
		Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL,
	}
	if output, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
	return false
}

// awaitedLine is a log that only notes whether a line has contained its text.
type awaitedLine struct {
	text string
	seen atomic.Bool
}

func (l *awaitedLine) Write(line []byte) (int, error) {
	if strings.Contains(string(line), l.text) {
		l.seen.Store(true)
	}
	return len(line), nil
}

// createPool starts a storage pool in a new directory.
func createPool(t *testing.T, h *virt.Host, dir string) {
	check.Must(t, os.Mkdir(dir, 0o700))
	text := `<pool type="dir"><name>fast</name><target><path>` + dir + `</path></target></pool>`
	check.Must(t, h.WithConnection(t.Context(), "create a pool", func(c *libvirt.Connect) error {
		pool, err := c.StoragePoolCreateXML(text, 0)
		if err != nil {
			return err
		}
		return pool.Free()
	}))
}

func TestRunLooksAfterPoolsAndAbandonedMoves(t *testing.T) {
	if !onOwnHost(t) { // Run removes the network devices of earlier daemons.
		return
	}
	authority, err := identity.NewAuthority("test")
	check.Must(t, err)
	id, err := authority.Identity("h1", netip.MustParseAddr("127.0.0.1"))
	check.Must(t, err)
	moveFailure := &awaitedLine{text: "interrupted disk move"}
	hostWithHook(t, "true")
	var hookReported atomic.Bool
	elsewhere := core.Protection{Order: core.Order{Domain: "web1", Mode: core.Buffer}, Owner: core.Owner{Primary: "h2"}}
	a := New(node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: t.TempDir(),
		Endpoint: &transport.Endpoint{Addr: "127.0.0.1", Identity: id},
		Log:      slog.New(slog.NewTextHandler(moveFailure, nil)),
		ReportProblem: func(subject, problem string) {
			hookReported.CompareAndSwap(false, subject == "hooks" && problem != "")
		},
	}, &clustertest.Stub{Current: core.State{Index: 1, Protections: map[string]core.Protection{"web1": elsewhere}}}))

	h := newBench(t).a.node.Libvirt
	check.Must(t, os.WriteFile(filepath.Join(h.Images.Own, "moves"), nil, 0o600)) // It should be a directory.
	const pool = "/run/pool"
	createPool(t, h, pool)
	marker := filepath.Join(pool, poolmarker.Name)
	check.Must(t, os.WriteFile(marker, nil, 0o600)) // An empty marker lets the host claim the pool.

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { check.Send(t, ended, a.Run(ctx, h), "Run's result is delivered") }()

	check.Until(t, "the unreadable moves are reported", moveFailure.seen.Load)
	check.Until(t, "the pool is marked", func() bool {
		text, _ := os.ReadFile(marker)
		return len(text) > 0
	})
	check.Until(t, "the hook is reported", hookReported.Load)
	check.Until(t, "virsh is watched", func() bool {
		descriptors, _ := filepath.Glob("/proc/self/fd/*")
		return slices.ContainsFunc(descriptors, func(fd string) bool {
			target, _ := os.Readlink(fd)
			return target == "anon_inode:[fanotify]"
		})
	})
	cancel()
	check.Must(t, check.Receive(t, ended, "Run returns"))

	sockets, err := os.ReadFile("/proc/self/net/netlink") // The fourth column has the subscriptions.
	check.Must(t, err)
	if a.node.Links == nil || strings.Contains(string(sockets), " 00000001 ") {
		t.Errorf("got the cache %v and the sockets\n%swant a cache of devices that was closed", a.node.Links, sockets)
	}
}
