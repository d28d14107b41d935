package localguests

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/bufferqdisc"
	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/clustertest"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/test/check"
)

const shopUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a01"

// driverHost is the host h1 with libvirt's test driver, which has no QEMU. Its guest shop has run here under protection.
type driverHost struct {
	*Reconciler
	t       *testing.T
	libvirt *virt.Host
	cluster clustertest.Stub
}

func newDriverHost(t *testing.T) *driverHost {
	h := &driverHost{t: t}
	var err error
	h.libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	h.libvirt.Images.Own = t.TempDir()
	t.Cleanup(h.close)

	n := node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: h.libvirt.Images.Own,
		Log:  slog.New(slog.DiscardHandler),
		Host: func(core.Node) hosts.Host { return hoststest.Local(emptyHost{}) },
	}, &h.cluster)
	n.Libvirt = h.libvirt
	never := func(string) bool { return false }
	h.Reconciler = New(n, Agent{State: h.cluster.State, HasJob: never, HasReplica: never})

	h.define("")
	check.Must(t, definition.Record(t.Context(), h.libvirt, "shop"))
	return h
}

func (h *driverHost) define(devices string) {
	h.t.Helper()
	check.Must(h.t, h.libvirt.Define(h.t.Context(), "<domain type='test'><name>shop</name><uuid>"+shopUUID+"</uuid>"+
		"<title>Shop</title><memory>65536</memory><os><type>hvm</type></os><devices>"+devices+"</devices></domain>"))
}

// attachImage gives the guest a new image as its only disk, and returns the path.
func (h *driverHost) attachImage() string {
	path := filepath.Join(h.t.TempDir(), "shop.raw")
	check.Must(h.t, os.WriteFile(path, nil, 0o600))
	h.define("<disk type='file' device='disk'><source file='" + path + "'/><target dev='vda'/></disk>")
	return path
}

// close removes the guest, because all connections to the test driver share their domains.
func (h *driverHost) close() {
	defer h.libvirt.Close()
	err := h.libvirt.WithDomain(context.Background(), "shop", "remove", func(d *libvirt.Domain) error {
		_ = d.Destroy() // It may be off.
		return d.Undefine()
	})
	if !errors.Is(err, virt.ErrNoDomain) {
		check.Must(h.t, err)
	}
}

// emptyHost is a host that responds, and has no guests.
type emptyHost struct{}

func (emptyHost) Definition(context.Context, string) (string, error) { return "", virt.ErrNoDomain }

// reconcile runs one round, and returns the guest's title, or "" if it is no longer defined.
func (h *driverHost) reconcile(s core.State) string {
	h.t.Helper()
	h.cluster.Current = s
	check.Must(h.t, h.round(h.t.Context()))
	h.tasks.wait()

	info, err := h.libvirt.Inspect(h.t.Context(), "shop")
	if errors.Is(err, virt.ErrNoDomain) {
		return ""
	}
	check.Must(h.t, err)
	_, next, err := h.libvirt.ReadDefinition(h.t.Context(), "shop")
	check.Must(h.t, err)
	if stored := next.SelectElement("title").Text(); stored != info.Domain.Title {
		h.t.Errorf("got the stored title %q, want the current one, %q", stored, info.Domain.Title)
	}
	return info.Domain.Title
}

func shopProtectedOn(primary, uuid string) core.State {
	p := core.Protection{Order: core.Order{Domain: "shop", UUID: uuid}}
	p.Primary, p.Phase = primary, core.Syncing
	return core.State{Index: 7, Protections: map[string]core.Protection{"shop": p}}
}

func shopEndedOn(primary string) core.State {
	return core.State{
		Index: 7, Nodes: map[string]core.Node{"h2": {Name: "h2"}},
		Ended: map[string]core.Ended{"shop": {UUID: shopUUID, Primary: primary}},
	}
}

func TestDefinitionIsLabelledWhileItsGuestIsElsewhere(t *testing.T) {
	h := newDriverHost(t)
	wantLabel := func(when string, s core.State, want bool) {
		t.Helper()
		title := h.reconcile(s)
		labelled := strings.HasPrefix(title, "[hamgr:") && strings.HasSuffix(title, "do not start] Shop")
		if labelled != want || !want && title != "Shop" {
			t.Errorf("%s: got the title %q, want Shop, with a label: %v", when, title, want)
		}
	}

	wantLabel("the guest is here", shopProtectedOn("h1", shopUUID), false)
	wantLabel("the guest has moved", shopProtectedOn("h2", shopUUID), true)
	h.definitions = nil
	wantLabel("the daemon has restarted", shopProtectedOn("h2", shopUUID), true)
	wantLabel("another guest has its name", shopProtectedOn("h2", "other"), false)
	wantLabel("the guest has moved again", shopProtectedOn("h2", shopUUID), true)
	check.Must(t, h.libvirt.StartDomain(t.Context(), "shop", libvirt.DOMAIN_NONE, nil))
	wantLabel("the guest was started here", shopProtectedOn("h1", shopUUID), false)
	check.Must(t, h.libvirt.Destroy(t.Context(), "shop"))
	wantLabel("the guest has left", shopProtectedOn("h2", shopUUID), true)

	if gone, err := definition.UndefineFormer(t.Context(), h.libvirt, "shop", shopUUID); !gone {
		t.Errorf("got a definition that stays (%v), want the label not to count as an edit", err)
	}
}

func TestUnprotectedGuestIsDefinedOnlyOnItsHost(t *testing.T) {
	for owner, want := range map[string]string{"h1": "Shop", "h2": ""} {
		t.Run(owner, func(t *testing.T) {
			h := newDriverHost(t)
			if got := h.reconcile(shopEndedOn(owner)); got != want {
				t.Errorf("got the title %q, want %q", got, want)
			}
			if got := definition.Recorded(h.libvirt); len(got) > 0 {
				t.Errorf("got the records %q, want none", got)
			}
		})
	}
}

func TestDefinitionOfAGuestThatRanSinceStays(t *testing.T) {
	h := newDriverHost(t)
	check.Must(t, h.libvirt.StartDomain(t.Context(), "shop", libvirt.DOMAIN_NONE, nil))
	h.reconcile(shopEndedOn("h2"))
	check.Must(t, h.libvirt.Destroy(t.Context(), "shop"))
	if h.reconcile(shopEndedOn("h2")) == "" {
		t.Error("got no definition of a guest that a user has started here, want it kept")
	}
}

// hamgr protect removes the protection if the first sync fails. The next attempt needs the backup's options again.
func TestRestoredOptionsOutliveAFailedFirstSync(t *testing.T) {
	for name, c := range map[string]struct {
		primary, uuid string
		phase         core.Phase
		kept          bool
	}{
		"a failed sync":     {"h1", shopUUID, core.Syncing, true},
		"no backup host":    {"h1", shopUUID, core.Solo, true},
		"another guest":     {"h1", "other", core.Protected, true},
		"the original":      {"h2", shopUUID, core.Off, true},
		"protected":         {"h1", shopUUID, core.Protected, false},
		"protected but off": {"h1", shopUUID, core.Off, false},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDriverHost(t)
			dir := h.libvirt.Images.Own
			check.Must(t, definition.SetRestoredOptions(dir, shopUUID, &apiv1.RestoredOptions{Mode: core.ModeRestart}))
			if c.phase != core.Off {
				check.Must(t, h.libvirt.WithDomain(t.Context(), "shop", "start", (*libvirt.Domain).Create))
			}
			s := shopProtectedOn(c.primary, c.uuid)
			p := s.Protections["shop"]
			p.Phase = c.phase
			s.Protections["shop"] = p

			h.reconcile(s)
			h.reconcile(shopEndedOn("h1"))
			if q, err := definition.RestoredOptions(dir, shopUUID); err != nil || (q != nil) != c.kept {
				t.Errorf("got the options %+v (%v), want them kept: %t", q, err, c.kept)
			}
		})
	}
}

func TestRealHostReportsAMissingDomain(t *testing.T) {
	h, ctx := newDriverHost(t).host, t.Context()
	for method, err := range map[string]error{
		"Resume":              h.Resume(ctx, "missing"),
		"Destroy":             h.Destroy(ctx, "missing"),
		"SetAutostart":        h.SetAutostart(ctx, "missing", true),
		"RecordDefinition":    h.RecordDefinition(ctx, "missing"),
		"AcknowledgeReplaced": h.AcknowledgeReplaced(ctx, "missing"),
		"RemoveBitmaps":       h.RemoveBitmaps(ctx, "missing"),
	} {
		if !errors.Is(err, virt.ErrNoDomain) {
			t.Errorf("%s: got %v, want %v", method, err, virt.ErrNoDomain)
		}
	}
}

func TestRealHostCleansUpAfterAnUndefinedGuest(t *testing.T) {
	h := newDriverHost(t)
	check.Must(t, h.libvirt.WithDomain(t.Context(), "shop", "remove", (*libvirt.Domain).Undefine))
	check.Must(t, h.host.CleanUpDefinition(t.Context(), shopUUID))
	if got := h.host.RecordedDefinitions(); len(got) > 0 {
		t.Errorf("got the records %q, want none", got)
	}
}

func TestRealHostReportsThatATakeoverCannotBeChecked(t *testing.T) {
	h := newDriverHost(t)
	p := shopProtectedOn("h1", shopUUID).Protections["shop"]
	p.Disks = true
	check.Must(t, os.WriteFile(h.node.DisksOf("shop", shopUUID), nil, 0o600))
	if err := h.host.CompleteTakeover(t.Context(), p); !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("got %v, want %v", err, syscall.ENOTDIR)
	}
}

func TestRealHostPrunesDiskRecords(t *testing.T) {
	h := newDriverHost(t)
	h.attachImage()
	const keepOlder = true
	_, err := h.host.CheckNewest(t.Context(), "shop", image.LastRun{Host: "h1", UUID: shopUUID, Generation: 3}, keepOlder)
	check.Must(t, err)
	wantGeneration := func(want uint64) {
		t.Helper()
		if got, err := image.RecordedGeneration(h.node.DiskDir); got != want || err != nil {
			t.Errorf("got a record of generation %d (%v), want %d", got, err, want)
		}
	}

	h.host.PruneDiskRecords([]string{"shop"})
	wantGeneration(3)
	h.host.PruneDiskRecords(nil)
	wantGeneration(0)
}

// noteShutdown gives the guest an empty image, and stores the note that its job writes at a shutdown.
func (h *driverHost) noteShutdown() (imagePath, notePath string) {
	imagePath, notePath = h.attachImage(), h.node.NoteOf("images", shopUUID)
	var st syscall.Stat_t
	check.Must(h.t, syscall.Stat(imagePath, &st))
	note := fmt.Appendf(nil, `{"certain": true, "images": [{"target": "vda", "path": %q, "inode": %d, "written_ns": %d}]}`,
		imagePath, st.Ino, st.Mtim.Nano())
	check.Must(h.t, os.MkdirAll(filepath.Dir(notePath), 0o700))
	check.Must(h.t, os.WriteFile(notePath, note, 0o600))
	return imagePath, notePath
}

func TestRealHostNoticesChangedDisks(t *testing.T) {
	for name, c := range map[string]struct{ written, exchanged, want bool }{
		"untouched": {},
		"written":   {written: true, want: true},
		"exchanged": {exchanged: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newDriverHost(t)
			path, _ := h.noteShutdown()
			if c.written {
				check.Must(t, os.WriteFile(path, []byte("data"), 0o600))
			}
			if c.exchanged {
				h.attachImage()
			}

			info, err := h.host.Inspect(t.Context(), "shop")
			check.Must(t, err)
			if got := h.host.DisksChanged(shopProtectedOn("h1", shopUUID).Protections["shop"], info); got != c.want {
				t.Errorf("got changed = %v, want %v", got, c.want)
			}
		})
	}
}

func TestRealHostUsesTheNoteOfAShutdownUntilTheNextStart(t *testing.T) {
	h, p := newDriverHost(t), shopProtectedOn("h1", shopUUID).Protections["shop"]
	_, note := h.noteShutdown()

	check.Must(t, h.host.WatchImages(p, func() bool { return true }))
	if got, err := os.ReadFile(note); !strings.Contains(string(got), "ctimes_ns") {
		t.Errorf("got the note %s (%v), want the images' ctimes in it", got, err)
	}
	h.host.TrackWrites(t.Context(), p)
	if _, err := os.Stat(note); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v for the note after a start, want it removed", err)
	}
}

const shopTap = "shop0"

// withOwnTap runs the test in a child process whose network namespace has only shopTap. It returns true in that child.
func withOwnTap(t *testing.T) bool {
	const variable = "HAMGR_TEST_OWN_NETWORK"
	check.NeedRoot(t)
	if os.Getenv(variable) != "" {
		tap := &netlink.Tuntap{LinkAttrs: netlink.LinkAttrs{Name: shopTap}, Mode: netlink.TUNTAP_MODE_TAP}
		check.Must(t, netlink.LinkAdd(tap))
		check.Must(t, netlink.LinkSetUp(tap))
		return true
	}

	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), variable+"=1")
	child.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if output, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, output)
	}
	return false
}

func TestRealHostIsolatesAndReconnects(t *testing.T) {
	if !withOwnTap(t) {
		return
	}
	h := newDriverHost(t)
	h.define("<interface type='ethernet'><target dev='" + shopTap + "'/></interface>")
	check.Must(t, h.libvirt.StartDomain(t.Context(), "shop", libvirt.DOMAIN_NONE, nil))
	wantUp := func(want bool) {
		t.Helper()
		link, err := netlink.LinkByName(shopTap)
		check.Must(t, err)
		if got := link.Attrs().Flags&net.FlagUp != 0; got != want {
			t.Errorf("got a tap that is up: %v, want %v", got, want)
		}
	}

	stray, _, err := h.host.Stray(t.Context(), "shop")
	check.Must(t, err)
	check.Must(t, h.host.Isolate(stray))
	wantUp(false)
	check.Must(t, h.host.Reconnect(shopUUID))
	wantUp(true)
}

func TestRealHostUnblocksBothDirections(t *testing.T) {
	if !withOwnTap(t) {
		return
	}
	h, taps := realHost{}, []string{shopTap}
	wantBlocked := func(when string, want bool) {
		t.Helper()
		if got, err := h.IsBlocked(taps); got != want || err != nil {
			t.Errorf("%s: got blocked = %v (%v), want %v", when, got, err, want)
		}
	}

	check.Must(t, h.Cut(taps))
	wantBlocked("after the cut", true)
	gate, err := bufferqdisc.NewGate("shop", taps, time.Time{})
	check.Must(t, err)
	gate.Abandon()
	check.Must(t, h.Unblock(taps))
	wantBlocked("after the release", false)
}
