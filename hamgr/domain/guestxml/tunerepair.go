package guestxml

import (
	"cmp"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// A tuning can stop fitting when the user edits a device, or when the guest boots on another host. The repairs in this
// file let such a guest start. They are not recorded, because nobody wants to undo them.

// RepairTSC removes the invariant TSC that tuning has added, unless the host on which the guest will boot offers it.
// With that host's own frequency, the guest might find no backup host.
func (t Tree) RepairTSC(host apiv1.TSC) []apiv1.Change {
	switch hz := t.TunedTSC(); {
	case hz == 0:
	case t.SelectAttrValue("type", "") != "kvm":
		return []apiv1.Change{t.DropTSC("the guest is emulated")}
	case host.Hz == 0:
		return []apiv1.Change{t.DropTSC("the host has none")}
	case !host.Offers(hz):
		return []apiv1.Change{t.DropTSC("the host cannot scale its own to the guest's frequency")}
	}
	return nil
}

// RepairOverrides removes tuning's overrides from the devices that can no longer use virtio 0.9.
func (t Tree) RepairOverrides() (repairs []apiv1.Change) {
	own := t.TunedAliases()
	untuned := Tree{t.Copy()}
	for _, alias := range own {
		untuned.RemoveOverride(alias)
	}
	virtio, windows := untuned.virtioDevices(), untuned.ioWindows()

	for e := range untuned.SelectElement("devices").NotNil().ChildElementsSeq() {
		if !slices.Contains(own, aliasOf(e)) {
			continue
		}
		override, v := t.overrideOf(aliasOf(e)), virtioDevice{Element: e}
		if i := slices.IndexFunc(virtio, func(v virtioDevice) bool { return v.Element == e }); i >= 0 {
			v = virtio[i]
		}
		why := cmp.Or(v.overrideMismatch(override), t.legacyObstacle(), v.legacyObstacle())
		if why == "" && !claimWindow(windows, e, t.maxWindows()) {
			why = tooFewPorts
		}
		if why != "" {
			repairs = append(repairs, apiv1.Change{
				What: v.name() + ": no virtio 0.9, because " + why, Code: apiv1.ChangeRepair, Was: Text(override),
			})
			t.restoreModernVirtio(Text(override))
		}
	}
	return repairs
}

// overrideMismatch returns why an override was made for another kind of device, or "".
func (v virtioDevice) overrideMismatch(override *etree.Element) string {
	driver := override.FindElement("frontend/property[@name='driver']").NotNil().SelectAttrValue("value", "")
	if v.driver == "" || driver != v.driverOverride() {
		return "its model, bus or network has changed"
	}
	return ""
}

// TunedAliases returns the aliases whose overrides come from tuning, and not from the user.
func (t Tree) TunedAliases() []string {
	recorded := map[string]bool{}
	for _, c := range t.recordedChanges() {
		for _, e := range parseElements(c.Is) {
			recorded[e.SelectAttrValue("alias", "")] = e.Tag == "device"
		}
	}
	return slices.DeleteFunc(t.legacyAliases(), func(alias string) bool {
		return !recorded[alias] && !strings.HasPrefix(alias, aliasPrefix)
	})
}

// passthroughNetworks is the attribute of the recorded changes that lists the guest's SR-IOV networks. Slashes separate
// the names, which cannot contain one.
const passthroughNetworks = "passthrough-networks"

// NotePassthrough records which of the guest's networks give it a device of the host, whatever the interface's model.
func (t Tree) NotePassthrough(networks []string) {
	t.Own(tunedSpace).NotNil().RemoveAttr(passthroughNetworks)
	if len(networks) > 0 {
		t.record().CreateAttr(passthroughNetworks, strings.Join(networks, "/"))
	}
}

func (t Tree) isPassedThrough(device *etree.Element) bool {
	noted := t.Own(tunedSpace).NotNil().SelectAttrValue(passthroughNetworks, "")
	return noted != "" && slices.Contains(strings.Split(noted, "/"), childAttribute(device, "source", "network"))
}
