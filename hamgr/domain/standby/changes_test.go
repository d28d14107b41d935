package standby

import (
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

const beforeChanges = `<domain><name>g1</name><title>web</title><cputune><shares>1024</shares></cputune><clock adjustment='0'/>
<throttlegroups><throttlegroup><read_iops_sec>70</read_iops_sec><group_name>slow</group_name></throttlegroup>
<throttlegroup><read_iops_sec>700</read_iops_sec><group_name>fast</group_name></throttlegroup></throttlegroups><devices>
<disk type='file' device='disk'><driver name='qemu' type='qcow2'/><source file='/images/g1.qcow2'/><target dev='vda' bus='virtio'/><iotune><total_iops_sec>100</total_iops_sec></iotune></disk>
<disk type='file' device='cdrom'><source file='/images/install.iso'/><target dev='hda' bus='ide'/><readonly/></disk>
<interface type='bridge'><source bridge='br0'/></interface><interface><source bridge='br1'/></interface>
<graphics type='vnc' passwd='before'/>
<channel type='unix'><target type='virtio' name='org.qemu.guest_agent.0' state='disconnected'/></channel>
</devices></domain>`

// TestChanges checks that each difference between a standby and its guest is found, and whether a waiting QEMU can
// follow it.
func TestChanges(t *testing.T) {
	for what, c := range map[string]struct{ was, is, follows, lacks string }{
		"nothing":                     {"", "", "", ""},
		"the guest agent was started": {"state='disconnected'", "state='connected'", "", ""},
		"its disk was moved":          {"/images/g1.qcow2", "/other/g1.qcow2", "", ""},
		"the CD was ejected":          {"<source file='/images/install.iso'/>", "", "the medium in hda", ""},
		"another bridge":              {"br0", "br7", "its interface 1", ""},
		"another password":            {"before", "after", "its graphics 1", ""},
		"another limit":               {"<total_iops_sec>100<", "<total_iops_sec>5000<", "the limits of disk vda", ""},
		"no limit":                    {"<iotune><total_iops_sec>100</total_iops_sec></iotune>", "", "the limits of disk vda", ""},
		"another limit of a group":    {">70<", ">80<", "the throttle group slow", ""},
		"another group":               {">slow<", ">new<", "the throttle group new", ""},
		"two more bridges":            {"br0'/></interface><interface><source bridge='br1", "br7'/></interface><interface><source bridge='br8", "its interface 1, its interface 2", ""},
		"the guest has set its clock": {"adjustment='0'", "adjustment='3'", "", ""},
		"the shares are gone":         {"<shares>1024</shares>", "", "", "cputune shares"},
		"another title":               {"<title>web<", "<title>shop<", "its title", ""},
		"less time on the processors": {"1024", "512", "cputune shares", ""},
		"the CD drive is gone":        {"<disk type='file' device='cdrom'><source file='/images/install.iso'/><target dev='hda' bus='ide'/><readonly/></disk>", "", "", "its devices of type disk"},
		"the disk has another serial": {"<target dev='vda' bus='virtio'/>", "<target dev='vda' bus='virtio'/><serial>7</serial>", "", "disk vda"},
	} {
		was, err := guestxml.ReadTree(beforeChanges)
		must(t, err)
		is, err := guestxml.ReadTree(strings.Replace(beforeChanges, c.was, c.is, 1))
		must(t, err)
		var follows, lacks []string
		for _, change := range changes(was, is) {
			if change.apply != nil {
				follows = append(follows, change.what)
			} else {
				lacks = append(lacks, change.what)
			}
		}
		if strings.Join(follows, ", ") != c.follows || strings.Join(lacks, ", ") != c.lacks {
			t.Errorf("%s: got the applicable changes %q and the others %q, want %q and %q",
				what, follows, lacks, c.follows, c.lacks)
		}
	}
}
