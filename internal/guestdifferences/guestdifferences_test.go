package guestdifferences

import (
	"slices"
	"strings"
	"testing"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/test/check"
)

// hugePages gives a guest memory that hamgr does not change.
const hugePages = "<memoryBacking><hugepages/></memoryBacking>"

func TestDifferencesOfAGuestsMemory(t *testing.T) {
	for backing, want := range map[string]string{
		"":                               "ksm allocation swap thp",
		"<nosharepages/>":                "allocation swap thp",
		"<allocation mode='immediate'/>": "ksm swap thp",
		"<locked/>":                      "ksm thp",
		"<access mode='shared'/>":        "allocation swap",
		"<source type='memfd'/>":         "allocation swap",
		"<hugepages/>":                   "",
	} {
		xml := "<domain><memoryBacking>" + backing + "</memoryBacking></domain>"
		if got := specificCodes(t, xml, Guest{SteadyClock: true}); got != want {
			t.Errorf("%s: got %q, want %q", backing, got, want)
		}
	}
}

func TestDifferencesOfAGuest(t *testing.T) {
	agent := func(state string) string {
		return "<channel type='unix'><target name='org.qemu.guest_agent.0' " + state + "/></channel>"
	}
	connected := agent("state='connected'")
	for devices, want := range map[string]string{
		"":                            "clock",
		agent("state='disconnected'"): "clock",
		agent(""):                     "clock",
		connected + "<graphics type='vnc' autoport='yes'/>":                        "display",
		connected + "<graphics type='spice' autoport='no'/><sound/>":               "display spice sound endpoints",
		connected + "<disk device='cdrom'/><disk device='disk'><readonly/></disk>": "",
		connected + "<disk device='disk'><driver discard='unmap'/></disk>":         "disks discards",
		connected + "<serial type='tcp'/><interface/>":                             "endpoints taps",
	} {
		got := specificCodes(t, "<domain type='qemu'>"+hugePages+"<devices>"+devices+"</devices></domain>", Guest{})
		if got = strings.Join(strings.Fields(strings.Replace(got, "timers", "", 1)), " "); got != want {
			t.Errorf("%s: got %q, want %q", devices, got, want)
		}
	}
	xml := "<domain type='kvm'><clock offset='localtime'/>" + hugePages + "<devices>" + connected + "</devices></domain>"
	const want = "timers hooks lockups timezone autostart transient"
	if got := specificCodes(t, xml, Guest{Hooks: true, Autostart: true, Transient: true}); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDifferencesOfAGuestsLimits(t *testing.T) {
	inDevice := func(tag, limit string) string { return "<devices><" + tag + ">" + limit + "</" + tag + "></devices>" }
	for limit, want := range map[string]string{
		inDevice("disk", "<iotune/>"):                                              "iotune",
		inDevice("disk", "<throttlefilters><throttlefilter/></throttlefilters>"):   "iotune diskwaits filters",
		inDevice("interface", "<bandwidth><inbound average='100'/></bandwidth>"):   "bandwidth taps",
		inDevice("interface", "<bandwidth><inbound floor='100'/></bandwidth>"):     "taps",
		"<blkiotune><device><read_iops_sec>9</read_iops_sec></device></blkiotune>": "diskwaits blkiotune",
		"<blkiotune><device><weight>100</weight></device></blkiotune>":             "",
		"<cputune><emulator_quota>5000</emulator_quota></cputune>":                 "quota",
		"<cputune><quota>17592186044415</quota></cputune>":                         "",
		"<cputune><period>5000</period><quota>-1</quota></cputune>":                "",
	} {
		if got := specificCodes(t, "<domain>"+hugePages+limit+"</domain>", Guest{SteadyClock: true}); got != want {
			t.Errorf("%s: got %q, want %q", limit, got, want)
		}
	}
}

func TestSteadyClockIsNoDifference(t *testing.T) {
	if got := specificCodes(t, "<domain>"+hugePages+"</domain>", Guest{SteadyClock: true}); got != "" {
		t.Errorf("got %q, want neither clock nor timers", got)
	}
}

// specificCodes returns the codes of a guest's differences, without those that every guest has.
func specificCodes(t *testing.T, xml string, g Guest) string {
	doc := etree.NewDocument()
	check.Must(t, doc.ReadFromString(xml))
	g.Domain = doc.Root()
	var codes []string
	for _, d := range Of(g) {
		if d.Guests != "" {
			codes = append(codes, d.Code)
		}
	}
	return strings.Join(codes, " ")
}

func TestTableIsComplete(t *testing.T) {
	for i, d := range Table {
		if slices.IndexFunc(Table, func(other Difference) bool { return other.Code == d.Code }) != i {
			t.Errorf("%s is listed twice", d.Code)
		}
		if (d.Guests == "") != (d.applies == nil) {
			t.Errorf("%s must have both a condition and its description, or neither", d.Code)
		}
		if len(d.Modes) == 0 || d.Effect == "" || d.Warning && d.Advice == "" {
			t.Errorf("%s lacks its modes, its effect or its advice", d.Code)
		}
	}
}
