package definition

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// differences lists what a restore would change in a guest's hardware and settings. It ignores what libvirt assigns
// itself, and the paths of writable disks, which always change.
func differences(current, restored guestxml.Tree) (list []string) {
	before, after := settingsOf(current), settingsOf(restored)
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if before[name] != after[name] {
			from, to := cmp.Or(before[name], "none"), cmp.Or(after[name], "none")
			list = append(list, fmt.Sprintf("%s: %s -> %s", name, from, to))
		}
	}
	return list
}

// settingsOf describes the parts of a definition that users choose, by name.
func settingsOf(t guestxml.Tree) map[string]string {
	settings := map[string]string{}
	for name, path := range map[string]string{
		"vCPUs": "vcpu", "firmware": "os/loader", "kernel": "os/kernel", "initrd": "os/initrd",
		"kernel command line": "os/cmdline",
		"on_reboot":           "on_reboot", "on_poweroff": "on_poweroff", "on_crash": "on_crash",
	} {
		settings[name] = t.FindElement(path).NotNil().Text()
	}
	memory, cpu := t.SelectElement("memory").NotNil(), t.SelectElement("cpu").NotNil()
	settings["memory"] = memory.Text() + " " + memory.SelectAttrValue("unit", "KiB")
	settings["machine type"] = t.FindElement("os/type").NotNil().SelectAttrValue("machine", "")
	settings["CPU"] = cmp.Or(cpu.SelectElement("model").NotNil().Text(), cpu.SelectAttrValue("mode", ""))

	for _, disk := range t.Devices("disk") {
		description := "attached"
		if disk.SelectElement("readonly") != nil {
			source := attributes(disk.SelectElement("source"), "file", "dev", "pool", "volume", "name")
			description = cmp.Or(source, "empty")
		}
		settings["disk "+virt.TargetDev(disk)] = description
	}

	for _, nic := range t.Devices("interface") {
		source := nic.SelectElement("source")
		network, bridge := attributes(source, "network", "portgroup"), attributes(source, "bridge", "dev")
		description := cmp.Or(network, bridge, "attached")
		for _, tag := range nic.FindElements("vlan/tag") {
			description += ", VLAN " + tag.SelectAttrValue("id", "")
		}
		settings["interface "+nic.SelectElement("mac").NotNil().SelectAttrValue("address", "")] = description
	}

	for _, kind := range []string{"hostdev", "filesystem", "tpm", "graphics", "watchdog", "channel", "rng", "memory"} {
		if count := len(t.Devices(kind)); count > 0 {
			settings["<"+kind+"> devices"] = fmt.Sprint(count)
		}
	}
	return settings
}

// attributes returns those of the named attributes that an element has, with their values. e may be nil.
func attributes(e *etree.Element, names ...string) string {
	var found []string
	for _, name := range names {
		if value := e.NotNil().SelectAttrValue(name, ""); value != "" {
			found = append(found, name+" "+value)
		}
	}
	return strings.Join(found, ", ")
}
