package virt

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func TestTSCFromCapabilities(t *testing.T) {
	for scaling, want := range map[string]apiv1.TSC{"yes": {Hz: 2e9, Scaling: true}, "no": {Hz: 2e9}} {
		cpu := libvirtxml.CapsHostCPU{Counter: &libvirtxml.CapsHostCPUCounter{Frequency: 2e9, Scaling: scaling}}
		if got := tscOf(&cpu); got != want {
			t.Errorf("got %#v, want %#v", got, want)
		}
	}
}

func TestUnstableTSCIsNotOffered(t *testing.T) {
	tsc, file := apiv1.TSC{Hz: 2e9, Scaling: true}, filepath.Join(t.TempDir(), "sources")
	if _, err := unlessUnstable(tsc, file); err == nil {
		t.Error("got an answer without the list of clock sources, want an error")
	}
	if _, err := unlessUnstable(apiv1.TSC{}, file); err != nil {
		t.Errorf("got %v for a host without an invariant TSC, want no need for the list", err)
	}
	for sources, want := range map[string]apiv1.TSC{
		"tsc hpet acpi_pm \n": tsc, "kvm-clock tsc \n": tsc, "hpet acpi_pm \n": {}, "hyperv_clocksource_tsc_page \n": {},
	} {
		check.Must(t, os.WriteFile(file, []byte(sources), 0o600))
		if got, err := unlessUnstable(tsc, file); err != nil || got != want {
			t.Errorf("%q: got %v (%v), want %v", sources, got, err, want)
		}
	}
}

func TestTuningIsFittedOnlyToWhatLibvirtReports(t *testing.T) {
	c, err := libvirt.NewConnect("test:///default")
	check.Must(t, err)
	defer c.Close()
	network, err := c.NetworkDefineXML(`<network><name>vfs</name><forward mode="hostdev"><pf dev="x"/></forward></network>`)
	check.Must(t, err)
	defer func() { check.Must(t, network.Undefine()) }()

	text := `<domain type="kvm"><os><type arch="x86_64"/></os><devices>`
	for _, name := range []string{"default", "missing", "vfs"} {
		text += `<interface type="network"><source network="` + name + `"/><model type="virtio"/></interface>`
	}
	text, err = guestxml.AssumeLegacyDriver(text + "</devices></domain>")
	check.Must(t, err)
	text, _, err = guestxml.TunedXML(text, func(string) bool { return true })
	check.Must(t, err)

	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	for _, want := range []string{"2 [ua-hamgr-1 ua-hamgr-2] 0", "0 [ua-hamgr-1 ua-hamgr-2 ua-hamgr-3] 2000000000"} {
		tree, err := guestxml.ReadTree(text)
		check.Must(t, err)
		tree.UseTSC(2e9)
		repairs := h.FitTuning(t.Context(), tree)
		if got := fmt.Sprint(len(repairs), tree.TunedAliases(), tree.TunedTSC()); got != want {
			t.Errorf("got the repairs, overrides and frequency %s, want %s", got, want)
		}
		h.Close() // libvirt does not answer in the second round.
	}
}

func TestRepairOfATuningIsStored(t *testing.T) {
	h, err := Open(t.Context(), "test:///default")
	check.Must(t, err)
	defer h.Close()
	tree, err := guestxml.ReadTree(`<domain type="test"><name>tuned</name><memory>1024</memory><os><type>hvm</type></os></domain>`)
	check.Must(t, err)
	tree.UseTSC(2e9)
	h.RepairTuning(t.Context(), "tuned") // A missing guest is left to the start.
	check.Must(t, h.Define(t.Context(), tree.String()))
	defer func() { check.Must(t, h.WithDomain(t.Context(), "tuned", "undefine", (*libvirt.Domain).Undefine)) }()

	_ = h.StartPrepared(t.Context(), "tuned", nil) // The test driver cannot start a paused guest.
	if got, err := h.PersistentDefinition(t.Context(), "tuned"); err != nil || strings.Contains(got, "tsc") {
		t.Errorf("got %s (%v), want no TSC", got, err)
	}
}
