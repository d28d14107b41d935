package standby

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/beevik/etree"
	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

// Host settings, such as CPU shares and memory limits, tell the host how to run a guest. The guest cannot see them and
// checkpoints do not contain them, so a standby receives them through the same libvirt calls that the user has made.

const live = libvirt.DOMAIN_AFFECT_LIVE

// hostSettings has a function for each element whose children are host settings. It applies one child.
var hostSettings = map[string]func(d *libvirt.Domain, setting *etree.Element) error{
	"cputune": applyCPUSetting,
	"memtune": func(d *libvirt.Domain, e *etree.Element) error {
		return setParameter(d.SetMemoryParameters, e.Tag, e.Text())
	},
	"blkiotune": applyBlockSetting,
	"numatune": func(d *libvirt.Domain, e *etree.Element) error {
		return setParameter(d.SetNumaParameters, "nodeset", e.SelectAttrValue("nodeset", ""))
	},
	"perf": func(d *libvirt.Domain, e *etree.Element) error {
		return setParameter(d.SetPerfEvents, e.SelectAttrValue("name", ""), e.SelectAttrValue("enabled", ""))
	},
}

// hostSettingChanges compares the children of one of the elements in hostSettings. Either element may be nil.
func hostSettingChanges(tag string, was, is *etree.Element) (list []change) {
	before, now := settingsByName(was), settingsByName(is)
	for name, e := range before {
		if now[name] == nil {
			now[name] = withoutLimit(e)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		c, e := change{what: tag + " " + name}, now[name]
		if e != nil {
			c.apply = func(d *libvirt.Domain) error { return hostSettings[tag](d, e) }
		}
		if guestxml.Text(e) != guestxml.Text(before[name]) {
			list = append(list, c)
		}
	}
	return list
}

// settingsByName names each child by its tag, and by the vCPU, thread, event or device that it applies to.
func settingsByName(parent *etree.Element) map[string]*etree.Element {
	settings := map[string]*etree.Element{}
	for _, e := range parent.NotNil().ChildElements() {
		name := e.Tag + " " + e.SelectElement("path").NotNil().Text()
		for _, key := range []string{"vcpu", "vcpus", "iothread", "iothreads", "cellid", "name"} {
			name += e.SelectAttrValue(key, "")
		}
		settings[strings.TrimSpace(name)] = e
	}
	return settings
}

// withoutLimit returns a setting that has the effect of removing e, or nil if libvirt has none.
func withoutLimit(e *etree.Element) *etree.Element {
	e = e.Copy()
	switch {
	case strings.HasSuffix(e.Tag, "_limit"):
		e.SetText(fmt.Sprint(uint64(libvirt.DOMAIN_MEMORY_PARAM_UNLIMITED)))
	case e.Tag == "device":
		keepChildren(e, "path")
	default:
		return nil
	}
	return e
}

func applyCPUSetting(d *libvirt.Domain, e *etree.Element) error {
	var cpus []bool
	for _, cpu := range guestxml.ParseSet(e.SelectAttrValue("cpuset", "")) {
		cpus = append(append(cpus, make([]bool, int(cpu)-len(cpus))...), true)
	}
	number := func(key string) uint {
		n, _ := strconv.ParseUint(e.SelectAttrValue(key, ""), 10, 32) // libvirt has written the number.
		return uint(n)
	}
	switch e.Tag {
	case "vcpupin":
		return d.PinVcpu(number("vcpu"), cpus)
	case "iothreadpin":
		return d.PinIOThread(number("iothread"), cpus, live)
	case "emulatorpin":
		return d.PinEmulator(cpus, live)
	}
	return setParameter(d.SetSchedulerParametersFlags, schedulerParameter(e.Tag), e.Text())
}

// schedulerParameter returns the name that libvirt's API has for a child of <cputune>.
func schedulerParameter(tag string) string {
	return cmp.Or(map[string]string{"shares": "cpu_shares", "period": "vcpu_period", "quota": "vcpu_quota"}[tag], tag)
}

// applyBlockSetting applies the guest's I/O weight, or its limits for one device of the host.
func applyBlockSetting(d *libvirt.Domain, e *etree.Element) error {
	if e.Tag != "device" {
		return setParameter(d.SetBlkioParameters, e.Tag, e.Text())
	}
	limits, path := deviceLimits(e), e.SelectElement("path").NotNil().Text()
	now, err := d.GetBlkioParameters(live)
	if err != nil {
		return err
	}
	if !limits.DeviceWeightSet && slices.Contains(strings.Split(now.DeviceWeight, ","), path) {
		setField(limits, "device_weight", path+",0") // The user has removed the weight.
	}
	return d.SetBlkioParameters(limits, live)
}

// deviceLimits converts a <device> of <blkiotune>. It sets all limits, because only an explicit zero removes one.
// A missing weight is left out, because libvirt passes a zero on to systemd, which refuses it.
func deviceLimits(e *etree.Element) *libvirt.DomainBlkioParameters {
	p := &libvirt.DomainBlkioParameters{}
	for tag, name := range map[string]string{
		"weight": "weight", "read_iops_sec": "read_iops", "write_iops_sec": "write_iops",
		"read_bytes_sec": "read_bps", "write_bytes_sec": "write_bps",
	} {
		if tag == "weight" && e.SelectElement(tag) == nil {
			continue
		}
		value := cmp.Or(e.SelectElement(tag).NotNil().Text(), "0")
		setField(p, "device_"+name, e.SelectElement("path").NotNil().Text()+","+value)
	}
	return p
}

// These lists are in the order of libvirt's enumerations virDomainLifecycle and virDomainLifecycleAction.
var (
	lifecycleEvents  = []string{"on_poweroff", "on_reboot", "on_crash"}
	lifecycleActions = []string{
		"destroy", "restart", "rename-restart", "preserve", "coredump-destroy", "coredump-restart",
	}
)

// lifecycleSetter returns the function that applies an element such as <on_crash>, or nil for any other element.
func lifecycleSetter(e *etree.Element) func(*libvirt.Domain) error {
	event := libvirt.DomainLifecycle(slices.Index(lifecycleEvents, e.Tag))
	action := libvirt.DomainLifecycleAction(slices.Index(lifecycleActions, e.Text()))
	if event < 0 || action < 0 {
		return nil
	}
	return func(d *libvirt.Domain) error { return d.SetLifecycleAction(event, action, uint32(live)) }
}
