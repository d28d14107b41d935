package guestxml

import (
	"slices"
	"strconv"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// kvm-clock stops during each checkpoint, but the CPU's time stamp counter (TSC) does not. Linux prefers the TSC if the
// CPU has the feature invtsc, with which QEMU migrates a guest only at a fixed frequency. Linux's watchdog would then
// reject the TSC, because it disagrees with the clocks that stop. The feature tsc_adjust, which KVM emulates on every
// CPU, turns that watchdog off.

// maxTrustedSockets is the number of sockets above which Linux keeps its watchdog despite tsc_adjust.
const maxTrustedSockets = 4

// tscTimer finds the element with the frequency.
const tscTimer = "clock/timer[@name='tsc']"

var tscFeatures = []string{"invtsc", "tsc_adjust"}

// HasInvariantTSC reports whether the guest's CPU has the feature invtsc.
func HasInvariantTSC(d *libvirtxml.Domain) bool { return hasFeature(d, "invtsc") }

// OffersSteadyClock reports whether a current Linux in the guest chooses a clock that runs during checkpoints.
func OffersSteadyClock(d *libvirtxml.Domain) bool {
	return d.Type == "kvm" && mayBeLinux(d) && HasInvariantTSC(d) && sockets(d) <= maxTrustedSockets
}

func hasFeature(d *libvirtxml.Domain, name string) bool {
	return slices.ContainsFunc(valueOrZero(d.CPU).Features, func(f libvirtxml.DomainCPUFeature) bool {
		return f.Name == name && f.Policy != "disable" && f.Policy != "forbid"
	})
}

func sockets(d *libvirtxml.Domain) int {
	if topology := valueOrZero(d.CPU).Topology; topology != nil {
		return topology.Sockets
	}
	return int(valueOrZero(d.VCPU).Value)
}

// TSCFrequency returns the fixed frequency of the guest's TSC in Hz, or 0.
func TSCFrequency(d *libvirtxml.Domain) uint64 { return frequencyOf(asTree(d).FindElement(tscTimer)) }

func frequencyOf(timer *etree.Element) uint64 {
	hz, _ := strconv.ParseUint(timer.NotNil().SelectAttrValue("frequency", ""), 10, 64) // It may be missing.
	return hz
}

// TSCObstacle returns why tuning gives a guest no invariant TSC on any host, or "".
func TSCObstacle(d *libvirtxml.Domain) string {
	t := asTree(d)
	disabled := func(name string) bool { return cpuFeature(t.SelectElement("cpu"), name) != nil && !hasFeature(d, name) }
	switch {
	case d.Type != "kvm":
		return "the guest is emulated"
	case IsWindows(d):
		return "Windows uses the hypervisor's clock"
	case !mayBeLinux(d):
		return "only Linux is known to keep time with an invariant TSC"
	case !t.CPUFollowsHost() && t.FindElement("cpu/model") == nil:
		return "the definition has no CPU model"
	case slices.ContainsFunc(tscFeatures, disabled), t.FindElement(tscTimer) != nil && t.TunedTSC() == 0:
		return "the definition has its own settings for the TSC"
	case sockets(d) > maxTrustedSockets:
		return "Linux distrusts the TSC of more than four sockets; give the guest cores instead, with <topology>"
	}
	return ""
}

func cpuFeature(cpu *etree.Element, name string) *etree.Element {
	for _, f := range cpu.NotNil().SelectElements("feature") {
		if f.SelectAttrValue("name", "") == name {
			return f
		}
	}
	return nil
}

// TunedTSC returns the frequency that tuning has set. It is 0 if there is none, or if the user has changed it since.
func (t Tree) TunedTSC() uint64 {
	hz := frequencyOf(t.FindElement(tscTimer))
	for _, c := range t.recordedChanges() {
		if c.Code == apiv1.ChangeClock && frequencyOf(parseElement(c.Is)) == hz {
			return hz
		}
	}
	return 0
}

// UseTSC gives the guest an invariant TSC with a frequency, in place of one from an earlier tuning. The change's Is
// lists the timer, and then the added features.
func (t Tree) UseTSC(hz uint64) apiv1.Change {
	was := t.removeTunedTSC()
	clock := t.SelectElement("clock")
	if clock == nil {
		clock = t.CreateElement("clock")
	}
	timer := Build("timer", libvirtxml.DomainTimer{Name: "tsc", Frequency: hz})
	clock.AddChild(timer)

	c := apiv1.Change{What: "clock: " + apiv1.TSC{Hz: hz}.String(), Code: apiv1.ChangeClock, Is: Text(timer)}
	cpu := t.SelectElement("cpu").NotNil()
	for _, name := range tscFeatures {
		if cpuFeature(cpu, name) == nil {
			feature := Build("feature", libvirtxml.DomainCPUFeature{Policy: "require", Name: name})
			cpu.AddChild(feature)
			c.Is += Text(feature)
		}
	}
	t.recordChanges(c)
	c.Was = was
	return c
}

// DropTSC removes the invariant TSC that tuning has added, for the given reason.
func (t Tree) DropTSC(why string) apiv1.Change {
	return apiv1.Change{What: "clock: no invariant TSC, because " + why, Code: apiv1.ChangeRepair, Was: t.removeTunedTSC()}
}

// removeTunedTSC reverts UseTSC, deletes its record, and returns what it had added.
func (t Tree) removeTunedTSC() (added string) {
	records := t.Own(tunedSpace).NotNil().ChildElements()
	for i, c := range t.recordedChanges() {
		if c.Code == apiv1.ChangeClock {
			added = c.Is
			t.undoTSC(added)
			removeLine(records[i])
			continue
		}
		// A later change of the CPU model has recorded the features too. Its undo must neither expect nor restore them.
		for _, field := range records[i].ChildElements() {
			if cpu := parseElement(field.Text()); cpu.NotNil().Tag == "cpu" {
				removeFeatures(cpu, added)
				field.SetText(Text(cpu))
			}
		}
	}
	return added
}

// undoTSC removes what UseTSC has added. It returns false if the user has chosen another frequency since.
func (t Tree) undoTSC(added string) bool {
	if timer := t.FindElement(tscTimer); timer != nil {
		if frequencyOf(timer) != frequencyOf(parseElement(added)) {
			return false
		}
		removeLine(timer)
	}
	removeFeatures(t.SelectElement("cpu"), added)
	return true
}

// removeFeatures removes the added features from a CPU, unless the user has changed their policy.
func removeFeatures(cpu *etree.Element, added string) {
	for _, e := range parseElements(added) {
		if f := cpuFeature(cpu, e.SelectAttrValue("name", "")); f != nil && sameAttributes(f, e) {
			removeLine(f)
		}
	}
}
