package guestxml

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"libvirt.org/go/libvirtxml"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// This file estimates what a guest's devices add to its pauses. The costs are in milliseconds on the machine of
// docs/contributing/measurements.md. Hosts differ in speed, so users see only shares of the pause.

// The costs of saving. QEMU saves arrays one element at a time, with or without KVM. Other devices cost too little to
// matter.
const (
	machineCost     = 0.3
	q35Cost         = 1.1 // in addition, for its LPC bridge and SATA controller
	vcpuCost        = 0.2
	modernCost      = 1.4 // each virtio 1.0 device
	e1000eCost      = 3.0
	tpmCost         = 1.0
	framebufferCost = 4.0 // a screen of 4 MB, which the guest's driver keeps in a virtio or QXL card
	pageCost        = 0.004
)

// The costs of stopping and resuming.
const (
	stopCost  = 1.8
	diskCost  = 0.15 // each virtio disk, without its flush
	queueCost = 0.01 // each queue that has an ioeventfd
	waitCost  = 0.01 // each of waitsPerQueue
)

// waitsPerQueue is how often the host's kernel waits for an RCU grace period for each queue in each checkpoint, with
// KVM. QEMU removes every queue from two of KVM's I/O buses, and adds it to them again.
const waitsPerQueue = 4

// idlePages is how many pages a lightly loaded guest changes in an epoch.
const idlePages = 300

// pauseCost is a pause, or a part of one.
type pauseCost struct {
	saving   float64
	stopping float64 // includes resuming
}

// costOf returns the pause of a guest that changes no memory.
func costOf(d *libvirtxml.Domain) pauseCost {
	devices := Devices(d)
	c := pauseCost{
		saving: machineCost + vcpuCost*float64(CPUs(d)) + modernCost*float64(modernVirtioDevices(d)) +
			e1000eCost*float64(e1000eCards(d)) + tpmCost*float64(len(devices.TPMs)),
		stopping: stopCost,
	}
	if strings.Contains(Machine(d).Machine, "q35") {
		c.saving += q35Cost
	}
	for _, card := range devices.Videos {
		if card.Model.Type == "virtio" || card.Model.Type == "qxl" {
			c.saving += framebufferCost
		}
	}

	for _, v := range asTree(d).virtioDevices() {
		c.stopping += costOfQueues(d, notifiedQueues(d, v))
		if v.driver == diskDevice {
			c.stopping += diskCost
		}
	}
	return c
}

func costOfQueues(d *libvirtxml.Domain, queues uint) float64 {
	if d.Type == "kvm" {
		return float64(queues) * (queueCost + waitsPerQueue*waitCost)
	}
	return float64(queues) * queueCost
}

// notifiedQueues returns roughly how many queues of a device have an ioeventfd.
func notifiedQueues(d *libvirtxml.Domain, v virtioDevice) uint {
	has := func(property string) bool {
		arg := libvirtxml.DomainQEMUCommandlineArg{Value: v.driver + "." + property}
		return slices.Contains(valueOrZero(d.QEMUCommandline).Args, arg)
	}
	switch {
	case has("ioeventfd=off"):
		return 0
	case has("num-queues=1"), v.driver == rngDevice:
		return 1
	case v.driver == serialDevice:
		return 2 * (cmp.Or(uint(numberIn(v.Element, "ports")), defaultPorts) + 1)
	case v.driver == diskDevice, v.driver == scsiDevice:
		return cmp.Or(uint(numberIn(v.SelectElement("driver"), "queues")), uint(CPUs(d)))
	case v.driver == cardDevice, v.driver == balloonDevice:
		return 3
	}
	return 0
}

func e1000eCards(d *libvirtxml.Domain) (n int) {
	for _, card := range Devices(d).Interfaces {
		if valueOrZero(card.Model).Type == "e1000e" {
			n++
		}
	}
	return n
}

// pauseEstimate relates costs to the pause of one guest.
type pauseEstimate struct {
	pause    float64
	scale    pauseCost // the guest's milliseconds for each one of the costs
	measured bool
}

// estimatePause fits the costs to a guest's measured steps. Without any, it assumes a lightly loaded guest.
func estimatePause(d *libvirtxml.Domain, stats apiv1.Stats) pauseEstimate {
	c, saving := costOf(d), stats.Steps.Saving
	// The pause is the shorter one if most epochs were in restart mode, which has no pauses.
	if saving == nil || stats.PauseP50 <= saving.P50 {
		return pauseEstimate{pause: c.stopping + c.saving + idlePages*pageCost, scale: pauseCost{1, 1}}
	}
	speed := saving.P50 / (c.saving + float64(stats.DirtyP50)*pageCost)
	// If stopping takes longer than the host's speed explains, it waits for a flush, which no device can shorten.
	stopping := min(speed, (stats.PauseP50-saving.P50)/c.stopping)
	return pauseEstimate{stats.PauseP50, pauseCost{speed, stopping}, true}
}

func (e pauseEstimate) milliseconds(c pauseCost) float64 {
	return c.saving*e.scale.saving + c.stopping*e.scale.stopping
}

func (e pauseEstimate) percent(c pauseCost) int {
	return int(math.Round(100 * e.milliseconds(c) / e.pause))
}

// describe puts a part's share of the pause before its cause, unless the share is negligible.
func (e pauseEstimate) describe(c pauseCost, cause string) string {
	switch {
	case e.percent(c) == 0:
		return cause
	case e.measured:
		return fmt.Sprintf("about %.1f ms, or %d%% of the pause: %s", e.milliseconds(c), e.percent(c), cause)
	}
	return fmt.Sprintf("about %d%% of an idle guest's pause time: %s", e.percent(c), cause)
}

// TuningSaves estimates the share of a guest's pause that TunedXML saves, in percent. stats has the measurements of the
// guest with these devices, and is empty if there are none.
func TuningSaves(d *libvirtxml.Domain, stats apiv1.Stats) int {
	before, after := costOf(d), costOf(afterTuning(d))
	return estimatePause(d, stats).percent(pauseCost{before.saving - after.saving, before.stopping - after.stopping})
}

// afterTuning returns a definition with all changes of TunedXML, or unchanged if it cannot be tuned.
func afterTuning(d *libvirtxml.Domain) *libvirtxml.Domain {
	text, _, _ := TunedXML(asTree(d).String(), func(string) bool { return true }) // It is empty after an error.
	tuned, _ := Parse(text)
	return cmp.Or(tuned, d)
}
