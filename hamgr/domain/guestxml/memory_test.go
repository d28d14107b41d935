package guestxml

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"libvirt.org/go/libvirtxml"
)

const (
	mib      = 1 << 20
	twoCells = `<cpu><numa><cell id='0' cpus='0' memory='512' unit='MiB'/>` +
		`<cell id='1' cpus='1' memory='1' unit='GiB'/></numa></cpu>`
	hugeBacking = `<memoryBacking><hugepages/></memoryBacking>`
)

func dimm(source string) string {
	return `<devices><memory model='dimm'>` + source +
		`<target><size unit='MiB'>256</size><node>1</node></target></memory></devices>`
}

func domainWith(t *testing.T, elements string) (string, *libvirtxml.Domain) {
	t.Helper()
	text := "<domain type='kvm'><name>g1</name><memory unit='GiB'>2</memory>" + elements + "</domain>"
	d, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return text, d
}

func TestMemoryByKind(t *testing.T) {
	type sizes = map[MemoryKind]uint64
	for _, c := range []struct {
		name, elements string
		want           sizes
	}{
		{"plain", "", sizes{{}: 2048 * mib}},
		{"huge pages", hugeBacking, sizes{{PageSize: 2 * mib}: 2048 * mib}},
		{"cells and a DIMM", twoCells + dimm(""), sizes{{}: 1792 * mib}},
		{"a DIMM has the pages of its cell",
			twoCells + dimm("") +
				`<memoryBacking><hugepages><page size='2' unit='M' nodeset='1'/></hugepages></memoryBacking>`,
			sizes{{}: 512 * mib, {PageSize: 2 * mib}: 1280 * mib}},
		{"a DIMM with pages and nodes of its own",
			twoCells + hugeBacking + dimm(`<source><pagesize unit='KiB'>4</pagesize><nodemask>3</nodemask></source>`),
			sizes{{PageSize: 2 * mib}: 1536 * mib, {Nodes: "3"}: 256 * mib}},
		{"only strict binding counts",
			twoCells + `<numatune><memory mode='preferred' nodeset='0'/>` +
				`<memnode cellid='1' mode='strict' nodeset='1-2'/></numatune>`,
			sizes{{}: 512 * mib, {Nodes: "1-2"}: 1024 * mib}},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, d := domainWith(t, c.elements)
			if got := MemoryByKind(d, 2*mib); !maps.Equal(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
			if got, want := HasPlainMemory(d), c.elements == ""; got != want {
				t.Errorf("got HasPlainMemory %v, want %v", got, want)
			}
		})
	}
}

func TestParseSet(t *testing.T) {
	for text, want := range map[string][]uint{
		"": nil, "5,0-3,^2": {0, 1, 3, 5}, "0-1\n": {0, 1}, "3-1,x,-1,7": {7}, "0-99999999999": nil,
	} {
		if got := ParseSet(text); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", text, got, want)
		}
	}
}

func FuzzParseSet(f *testing.F) {
	f.Add("0-3,^2,5")
	f.Fuzz(func(t *testing.T, text string) {
		if got := ParseSet(text); !slices.IsSorted(got) || len(got) > maxSetMember+1 {
			t.Errorf("got %v, want a sorted set within the limit", got)
		}
	})
}

// Each definition is refused with the given reason in modes that checkpoint memory, and in restart mode.
func TestMemoryAndFirmwareProblems(t *testing.T) {
	device := func(xml string) string { return "<devices>" + ownDisk + xml + "</devices>" }
	for _, c := range []struct{ name, elements, checkpoint, restart string }{
		{"cells, huge pages and a DIMM", twoCells + hugeBacking + device(`<memory model='dimm'/>`), "", ""},
		{"virtio-mem", device(`<memory model='virtio-mem'/>`), "model virtio-mem", ""},
		{"NVDIMM", device(`<memory model='nvdimm'><source><path>/x</path></source></memory>`),
			"persistent memory", "persistent memory"},
		{"varstore", `<os><loader type='rom'>/x.fd</loader><varstore path='/x.json'/></os>` + device(""),
			"<varstore>", "<varstore>"},
		{"TPM source", device(`<tpm><backend type='emulator'><source type='file' path='/x'/></backend></tpm>`),
			"remove <source> from <tpm>", "remove <source> from <tpm>"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text, d := domainWith(t, c.elements)
			expect := func(mode string, list []string, want string) {
				got := strings.Join(list, "; ")
				if want == "" && got != "" || want != "" && strings.Count(got, want) != 1 {
					t.Errorf("%s: got %q, want %q once", mode, got, want)
				}
			}
			expect("checkpoint", AdmissionProblems(text, d), c.checkpoint)
			expect("restart", BootAdmissionProblems(text, d), c.restart)
		})
	}
}

// Guests that an earlier release has protected can still have this state.
func TestBackupReportsStateInHostFiles(t *testing.T) {
	text, _ := domainWith(t, `<devices><tpm><backend type='emulator'><source type='dir' path='/x'/></backend></tpm>`+
		`<memory model='nvdimm'><source><path>/y</path></source></memory></devices>`)
	_, got, err := ForBackup(text, "", false, Contents{TPM: true})
	if want := []string{"the TPM state", "the persistent memory in /y"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestEmulatedGuestNeedsSingleBlock(t *testing.T) {
	const oneCell = `<cpu><numa><cell id='0' cpus='0' memory='512' unit='MiB'/></numa></cpu>`
	for elements, want := range map[string]int{hugeBacking: 0, oneCell: 0, twoCells: 1, oneCell + dimm(""): 1} {
		_, d := domainWith(t, elements)
		d.Type = "qemu"
		if got := Problems(d); len(got) != want {
			t.Errorf("%s: got problems %q, want %d", elements, got, want)
		}
	}
}
