package virt

import (
	"errors"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func TestStandbyTitleNamesItsGuest(t *testing.T) {
	for name, c := range map[string]struct{ guest, title, want, own string }{
		"no title": {"web1", "", "[hamgr replica of web1, do not use]", ""},
		"a title":  {"web1", "Shop", "[hamgr replica of web1, do not use] Shop", "Shop"},
		"brackets": {"a]", "[b, do not use]", "[hamgr replica of a], do not use] [b, do not use]", "[b, do not use]"},
		"relabelled": {"new", "[hamgr replica of old, do not use] Shop",
			"[hamgr replica of new, do not use] Shop", "Shop"},
		"older form": {"web1", "[hamgr replica, do not use] Shop", "[hamgr replica of web1, do not use] Shop", "Shop"},
		"moved back": {"web1", formerLabel + " Shop", "[hamgr replica of web1, do not use] Shop", "Shop"},
	} {
		t.Run(name, func(t *testing.T) {
			got := StandbyTitle(c.guest, c.title)
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if own := GuestTitle(got); own != c.own {
				t.Errorf("got %q after a failover, want %q", own, c.own)
			}
		})
	}
}

func TestLabelLeavesAReplicasTitleAlone(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	xml := func(title string) string {
		return "<domain type='test'><name>labelled</name><uuid>699f9ef2-133d-48f6-abb1-be1f57c88a07</uuid><title>" + title +
			"</title><memory>65536</memory><os><type>hvm</type></os></domain>"
	}

	for _, c := range []struct {
		running, defined string // "-" means that there is no definition
		elsewhere        bool
		wantRunning      string
		wantDefined      string
	}{
		{"[hamgr replica, do not use]", "-", true, "[hamgr replica, do not use]", "-"},
		{"[hamgr replica, do not use]", "", true, "[hamgr replica, do not use]", formerLabel},
		{"[hamgr replica, do not use]", formerLabel + " Shop", false, "[hamgr replica, do not use]", "Shop"},
		{formerLabel + " Shop", formerLabel, false, "Shop", ""},
	} {
		check.Must(t, h.WithConnection(t.Context(), "start", func(conn *libvirt.Connect) error {
			d, err := conn.DomainCreateXML(xml(c.running), 0)
			check.Must(t, err)
			defer d.Free()
			defer d.Destroy()
			if c.defined != "-" {
				check.Must(t, DefineXML(conn, xml(c.defined)))
				defer d.Undefine()
			}
			check.Must(t, h.LabelDefinition(t.Context(), "labelled", c.elsewhere))
			running, defined, err := LiveAndPersistent(d)
			check.Must(t, err)
			if running.Title != c.wantRunning || c.defined != "-" && defined.Title != c.wantDefined {
				t.Errorf("got the titles %q and %q, want those of %+v", running.Title, defined.Title, c)
			}
			return nil
		}))
	}
}

func TestOnlyARunningGuestHasXMLForHooks(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	if xml, err := h.RunningXML(t.Context(), "test"); err != nil || !strings.Contains(xml, "<name>test</name>") {
		t.Errorf("got %q (%v), want the XML of the running guest", xml, err)
	}
	check.Must(t, h.Define(t.Context(), "<domain type='test'><name>hooked</name><memory>65536</memory><os><type>hvm</type></os></domain>"))
	if _, err := h.RunningXML(t.Context(), "hooked"); !errors.Is(err, ErrNoDomain) {
		t.Errorf("got %v for a guest that is off, want %v", err, ErrNoDomain)
	}
	check.Must(t, h.WithDomain(t.Context(), "hooked", "undefine", (*libvirt.Domain).Undefine))
}

// Hooks search for this text.
func TestMarkOfATestCopy(t *testing.T) {
	if got, want := guestxml.Text(TestMark("web1")), `<test xmlns="urn:hamgr:test:1" state="waiting" guest="web1"/>`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
