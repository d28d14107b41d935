package virt

import (
	"context"
	"errors"
	"path"
	"slices"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
)

func TestLapsedOverridesAreOmittedForOneRun(t *testing.T) {
	text := `<domain><override xmlns="http://libvirt.org/schemas/domain/qemu/1.0">`
	all := []string{"ua-legacy", "ua-replugged", "ua-gone"}
	for _, alias := range all {
		text += `<device alias="` + alias + `"><frontend><property name="disable-legacy" type="string" value="off"/>` +
			`<property name="disable-modern" type="bool" value="true"/></frontend></device>`
	}
	text += "</override></domain>"
	d, err := guestxml.Parse(text)
	check.Must(t, err)
	t.Cleanup(func() { lapsedOverrides.Delete(t.Name()) })
	run := func(pid int) *Info { return &Info{Name: t.Name(), PID: pid, XML: text, Domain: d} }
	want := func(i *Info, aliases ...string) {
		t.Helper()
		portable, err := guestxml.Parse(i.XML)
		check.Must(t, err)
		if got := guestxml.LegacyAliases(portable); !slices.Equal(got, aliases) {
			t.Errorf("got overrides for %q, want %q", got, aliases)
		}
	}

	hung := func(context.Context, string, any, any) error { return ErrUnresponsive }
	if err := run(1).findLapsedOverrides(t.Context(), hung); !errors.Is(err, ErrUnresponsive) {
		t.Errorf("got %v from a hung QEMU, want its error", err)
	}

	asked, later, restarted := run(1), run(1), run(2)
	check.Must(t, asked.findLapsedOverrides(t.Context(), func(_ context.Context, _ string, args, result any) error {
		alias := path.Base(args.(map[string]string)["path"])
		if alias == "ua-gone" {
			return &qmp.CommandError{}
		}
		*result.(*bool) = alias == "ua-legacy"
		return nil
	}))
	check.Must(t, errors.Join(later.omitLapsedOverrides(), restarted.omitLapsedOverrides()))
	want(asked, "ua-legacy")
	want(later, "ua-legacy")
	want(restarted, all...)

	for _, stillLegacy := range []bool{true, false} {
		got, err := asked.Replugged(t.Context(), func(_ context.Context, _ string, arguments, result any) error {
			*result.(*bool) = stillLegacy && path.Base(arguments.(map[string]string)["path"]) == "ua-legacy"
			return nil
		})
		if err != nil || got == stillLegacy {
			t.Errorf("got replugged = %t (%v), want %t", got, err, !stillLegacy)
		}
	}
	want(asked, "ua-legacy")
}
