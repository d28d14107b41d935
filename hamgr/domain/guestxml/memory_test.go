package guestxml

import (
	"maps"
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

func TestUnit(t *testing.T) {
	for name, want := range map[string]uint64{
		"": 1 << 10, "b": 1, "Byte": 1, "bytes": 1,
		"KB": 1e3, "k": 1 << 10, "KiB": 1 << 10,
		"MB": 1e6, "M": 1 << 20, "MiB": 1 << 20,
		"GB": 1e9, "G": 1 << 30, "GiB": 1 << 30,
		"TB": 1e12, "T": 1 << 40, "TiB": 1 << 40,
		"PB": 1e15, "P": 1 << 50, "PiB": 1 << 50,
		"EB": 1e18, "E": 1 << 60, "EiB": 1 << 60,
	} {
		if got := Unit(name); got != want {
			t.Errorf("Unit(%q) = %d, want %d", name, got, want)
		}
	}
}
