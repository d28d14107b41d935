package virt

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// This file adapts the result of hamgr tune to this host, so that it never keeps a guest from starting.

// clockSourcesFile lists the clocks that Linux is willing to use.
const clockSourcesFile = "/sys/devices/system/clocksource/clocksource0/available_clocksource"

// HostTSC returns the invariant TSC with which the host can run a guest. Unlike Host.TSC, it includes an unstable one,
// because a replica on such a host is better than none.
func HostTSC(c *libvirt.Connect) (apiv1.TSC, error) {
	caps, err := Capabilities(c)
	return tscOf(caps.Host.CPU), err
}

// tscOf relies on libvirt, which lists the counter only if it is invariant and KVM works.
func tscOf(cpu *libvirtxml.CapsHostCPU) apiv1.TSC {
	if cpu == nil || cpu.Counter == nil {
		return apiv1.TSC{}
	}
	return apiv1.TSC{Hz: uint64(cpu.Counter.Frequency), Scaling: cpu.Counter.Scaling == "yes"}
}

// TSC returns the invariant TSC that this host offers for tuning.
func (h *Host) TSC(ctx context.Context) (apiv1.TSC, error) {
	tsc, err := Query(ctx, h, "get the host's TSC frequency", HostTSC)
	if err != nil {
		return tsc, err
	}
	return unlessUnstable(tsc, clockSourcesFile)
}

// unlessUnstable returns no TSC if Linux has marked it as unstable. libvirt only looks at the CPU's flags.
func unlessUnstable(tsc apiv1.TSC, sourcesFile string) (apiv1.TSC, error) {
	if tsc.Hz == 0 {
		return tsc, nil
	}
	sources, err := os.ReadFile(sourcesFile)
	if err != nil {
		return apiv1.TSC{}, fmt.Errorf("read the host's clock sources: %w", err)
	}
	if !slices.Contains(strings.Fields(string(sources)), "tsc") {
		return apiv1.TSC{}, nil
	}
	return tsc, nil
}

// FitTuning repairs the parts of a definition's tuning that no longer fit their device or this host, and lists the
// repairs. It leaves alone what libvirt cannot answer for, because the guest may well start with that.
func (h *Host) FitTuning(ctx context.Context, t guestxml.Tree) (repairs []apiv1.Change) {
	if len(t.TunedAliases()) > 0 {
		_ = h.NotePassthrough(ctx, t) // The previous answer remains.
		repairs = t.RepairOverrides()
	}
	if t.TunedTSC() > 0 {
		if tsc, err := h.TSC(ctx); err == nil {
			repairs = append(repairs, t.RepairTSC(tsc)...)
		}
	}
	return repairs
}

// RepairTuning applies FitTuning to a guest's persistent definition. It only logs a failure, which must not prevent
// the attempt to start the guest.
func (h *Host) RepairTuning(ctx context.Context, name string) {
	text, t, err := h.ReadDefinition(ctx, name)
	if err != nil { // The start reports this.
		return
	}
	repairs := h.FitTuning(ctx, t)
	if len(repairs) == 0 {
		return
	}
	if err := h.Redefine(ctx, name, text, t.String()); err != nil {
		h.Log.Warn("could not adapt the guest's tuning", "domain", name, "err", err)
		return
	}
	for _, c := range repairs {
		h.Log.Warn("adapted the guest's tuning", "domain", name, "change", c.What)
	}
}

// NotePassthrough tells a definition which of its networks are SR-IOV networks on this host.
func (h *Host) NotePassthrough(ctx context.Context, t guestxml.Tree) error {
	var found []string
	for _, source := range t.FindElements("devices/interface[@type='network']/source") {
		name := source.SelectAttrValue("network", "")
		passes, err := Query(ctx, h, "read the network "+name, func(c *libvirt.Connect) (bool, error) {
			return passesThrough(c, name)
		})
		if err != nil {
			return err
		}
		if passes {
			found = append(found, name)
		}
	}
	t.NotePassthrough(found)
	return nil
}

func passesThrough(c *libvirt.Connect, name string) (bool, error) {
	n, err := c.LookupNetworkByName(name)
	if HasCode(err, libvirt.ERR_NO_NETWORK) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	text, err := n.GetXMLDesc(0)
	if err := errors.Join(err, n.Free()); err != nil {
		return false, err
	}
	var network libvirtxml.Network
	if err := network.Unmarshal(text); err != nil {
		return false, fmt.Errorf("parse the network %s: %w", name, err)
	}
	return network.Forward != nil && network.Forward.Mode == "hostdev", nil
}
