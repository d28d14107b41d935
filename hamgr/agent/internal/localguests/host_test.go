package localguests

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/agent/node"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/test/check"
)

const shopUUID = "699f9ef2-133d-48f6-abb1-be1f57c88a01"

// driverHost is the host h1 with libvirt's test driver, which has no QEMU. Its guest shop has run here under protection.
type driverHost struct {
	*Reconciler
	t       *testing.T
	libvirt *virt.Host
	state   core.State
}

func newDriverHost(t *testing.T) *driverHost {
	h := &driverHost{t: t}
	var err error
	h.libvirt, err = virt.Open(t.Context(), "test:///default")
	check.Must(t, err)
	h.libvirt.Images.Own = t.TempDir()
	t.Cleanup(h.close)

	n := node.New(node.Config{
		Name: "h1", RunDir: t.TempDir(), DataDir: t.TempDir(), DiskDir: h.libvirt.Images.Own, Log: slog.New(slog.DiscardHandler),
		Host: func(core.Node) hosts.Host { return hosts.Local(emptyHost{}) },
	}, h)
	n.Libvirt = h.libvirt
	never := func(string) bool { return false }
	h.Reconciler = New(n, Agent{State: h.State, HasJob: never, HasReplica: never})

	check.Must(t, h.libvirt.Define(t.Context(), "<domain type='test'><name>shop</name><uuid>"+shopUUID+
		"</uuid><title>Shop</title><memory>65536</memory><os><type>hvm</type></os></domain>"))
	check.Must(t, definition.Record(t.Context(), h.libvirt, "shop"))
	return h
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

func (h *driverHost) State() core.State                           { return h.state }
func (h *driverHost) Watch() (<-chan struct{}, func())            { return nil, func() {} }
func (h *driverHost) Propose(context.Context, core.Command) error { return nil }

// emptyHost is a host that responds, and has no guests.
type emptyHost struct{}

func (emptyHost) Definition(context.Context, string) (string, error) { return "", virt.ErrNoDomain }

// reconcile runs one round, and returns the guest's title, or "" if it is no longer defined.
func (h *driverHost) reconcile(s core.State) string {
	h.t.Helper()
	h.state = s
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
	p := core.Protection{Order: core.Order{Domain: "shop", UUID: uuid}, Owner: core.Owner{Primary: primary, Phase: core.Syncing}}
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
