package guestxml

import (
	"testing"

	"golang.org/x/sys/cpu"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/test/check"
)

func TestHasRDRAND(t *testing.T) {
	for text, want := range map[string]bool{
		"<cpu mode='host-model'/>": cpu.X86.HasRDRAND,
		"<cpu><model>EPYC</model><feature policy='forbid' name='rdrand'/></cpu>":     false,
		"<cpu><model>EPYC</model><feature policy='disable' name='avx'/></cpu>":       true,
		"<cpu><model>qemu64</model><feature policy='optional' name='rdrand'/></cpu>": false,
	} {
		d, err := Parse("<domain>" + text + "</domain>")
		check.Must(t, err)
		if got := hasRDRAND(*d.CPU); got != want {
			t.Errorf("%s: got %t, want %t", text, got, want)
		}
	}
}

func TestHostsCPUPassesOnItsRDRAND(t *testing.T) {
	defer func(has bool) { cpu.X86.HasRDRAND = has }(cpu.X86.HasRDRAND)
	for _, want := range []bool{false, true} {
		cpu.X86.HasRDRAND = want
		if got := hasRDRAND(libvirtxml.DomainCPU{Mode: "host-passthrough"}); got != want {
			t.Errorf("got %t, want %t", got, want)
		}
	}
}

func TestOnlyAnUnconfiguredRNGIsRemoved(t *testing.T) {
	const backend = "<backend model='random'>/dev/urandom</backend>"
	const plain = "<rng model='virtio'>" + backend + "</rng>"
	for devices, kept := range map[string]bool{
		plain:                          false,
		plain + "<rng model='other'/>": false,
		"<rng model='virtio'><rate bytes='1024'/>" + backend + "</rng>": true,
		"<rng model='virtio'><driver iommu='on'/>" + backend + "</rng>": true,
	} {
		d := costDomain(t, "kvm", "<cpu><model>EPYC</model></cpu>", devices)
		removals := withoutRNG(d, 0, d.Devices.RNGs[0])
		queues, _ := fewerQueues(d)
		if (removals == nil) != kept || (queues != nil) != kept {
			t.Errorf("%s: got %+v and %+v, want it to be kept without ioeventfd: %t", devices, removals, queues, kept)
		}
	}
}
