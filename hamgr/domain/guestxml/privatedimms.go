package guestxml

import "github.com/beevik/etree"

// PrivateDIMMs is the path of the memory devices that ask for a private mapping, which a standby cannot use.
const PrivateDIMMs = "devices/memory[@access='private']"

// RecordPrivateDIMMs adds the slots of the PrivateDIMMs to record, for RestorePrivateDIMMs.
func (t Tree) RecordPrivateDIMMs(record *etree.Element) {
	for _, dimm := range t.FindElements(PrivateDIMMs) {
		record.CreateElement("privateDIMM").CreateAttr("slot", slotOf(dimm))
	}
}

// RestorePrivateDIMMs makes the DIMMs in the recorded slots private again.
func (t Tree) RestorePrivateDIMMs(record *etree.Element) {
	for _, private := range record.SelectElements("privateDIMM") {
		for _, dimm := range t.Devices("memory") {
			if slotOf(dimm) == private.SelectAttrValue("slot", "") {
				dimm.CreateAttr("access", "private")
			}
		}
	}
}

func slotOf(dimm *etree.Element) string {
	return dimm.SelectElement("address").NotNil().SelectAttrValue("slot", "")
}
