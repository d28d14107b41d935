package virt

import (
	"maps"
	"slices"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// QEMU empties a guest's output files when it starts. A standby or a trial must not do that, because the files contain
// what the guest wrote when it ran on this host, or what it is writing now if they are on shared storage.

// logsOf returns the elements that name the log files of a guest's character devices, by their paths. A serial port and
// its console have one element each.
func logsOf(t guestxml.Tree) map[string][]*etree.Element {
	logs := map[string][]*etree.Element{}
	for _, e := range t.FindElements("devices/*/log") {
		path := e.SelectAttrValue("file", "")
		logs[path] = append(logs[path], e)
	}
	for _, e := range t.FindElements("devices/*[@type='file']/source[@path]") {
		path := e.SelectAttrValue("path", "")
		logs[path] = append(logs[path], e)
	}
	return logs
}

// SpareOutputFiles makes a domain append to its logs, and stops it from recording sound to a file. It adds the user's
// settings to original, which is part of the domain's Mark.
func SpareOutputFiles(t guestxml.Tree, original *etree.Element) {
	logs := logsOf(t)
	for _, path := range slices.Sorted(maps.Keys(logs)) {
		if mode := logs[path][0].SelectAttrValue("append", ""); mode != "on" {
			record := original.CreateElement("log")
			record.CreateAttr("path", path)
			record.CreateAttr("append", mode)
		}
		for _, e := range logs[path] {
			e.CreateAttr("append", "on")
		}
	}
	for _, e := range t.FindElements("devices/audio[@type='file']") {
		original.AddChild(e.Copy())
		e.CreateAttr("type", "none")
		e.RemoveAttr("path")
	}
}

// restoreOutputFiles undoes SpareOutputFiles.
func restoreOutputFiles(t guestxml.Tree, original *etree.Element) {
	logs := logsOf(t)
	for _, record := range original.SelectElements("log") {
		mode := record.SelectAttrValue("append", "")
		for _, e := range logs[record.SelectAttrValue("path", "")] {
			if mode == "" {
				e.RemoveAttr("append")
			} else {
				e.CreateAttr("append", mode)
			}
		}
	}
	for _, recorded := range original.SelectElements("audio") {
		for _, e := range t.Devices("audio") {
			if e.SelectAttrValue("id", "") == recorded.SelectAttrValue("id", "") {
				e.Attr = recorded.Copy().Attr
			}
		}
	}
}
