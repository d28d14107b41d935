package guestxml

import (
	"slices"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// CPUFollowsHost reports whether the guest's CPU is derived from that of the host on which it starts.
func (t Tree) CPUFollowsHost() bool {
	return t.SelectElement("cpu").NotNil().SelectAttrValue("mode", "custom") != "custom"
}

// UseCPU replaces a CPU that follows the host with the model and the features of shared, which is a <cpu> element.
// It keeps the topology, the NUMA cells and the features that the user has listed. It also records the change in the
// tree, so that UntunedXML can undo it.
func (t Tree) UseCPU(shared string) (model string, c apiv1.Change) {
	old, from := t.SelectElement("cpu"), parseElement(shared).NotNil()
	cpu := parseElement(`<cpu mode="custom" match="exact" check="none"/>`)
	for _, e := range from.ChildElements() {
		isListed := func(own *etree.Element) bool {
			return e.Tag == "feature" && own.SelectAttrValue("name", "") == e.SelectAttrValue("name", "")
		}
		if !slices.ContainsFunc(old.SelectElements("feature"), isListed) {
			cpu.AddChild(e)
		}
	}
	for _, e := range old.ChildElements() {
		if e.Tag != "model" && e.Tag != "vendor" && e.SelectAttrValue("mode", "") != "passthrough" {
			cpu.AddChild(e.Copy())
		}
	}

	model = cpu.SelectElement("model").NotNil().Text()
	c = apiv1.Change{
		What: "the CPU model " + model + ", which all hosts support", Code: apiv1.ChangeCPU,
		Was: Text(old), Is: Text(cpu),
	}
	replaceElement(old, cpu)
	t.recordChanges(c)
	return model, c
}
