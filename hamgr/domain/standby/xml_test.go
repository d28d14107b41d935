package standby

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// TestWithLiveCPU: the XML for another host has the guest's CPU, and the user's words can be had again. So it is with a guest that
// has a mark already: of this version, or of one that kept no CPU there.
func TestWithLiveCPU(t *testing.T) {
	const (
		user  = `<cpu mode='host-model' check='partial'/>`
		shown = `<cpu mode="custom" match="exact" check="full"><model fallback="forbid">EPYC</model><feature policy="disable" name="svm"/></cpu>`
		tail  = `<devices><interface type='bridge'><source bridge='br0'/><target dev='uplink7'/></interface></devices></domain>`
	)
	head := func(metadata string) string { return "<domain type='kvm'><name>R&amp;D</name>" + metadata }
	const note = `<mine:note xmlns:mine="urn:mine">a &amp; b</mine:note>`
	for name, c := range map[string]struct{ text, live, want string }{
		"no mark":           {head("") + user + tail, head("") + shown + tail, "host-model"},
		"others' metadata":  {head("<metadata>"+note+"</metadata>") + user + tail, head("") + shown + tail, "host-model"},
		"a mark without it": {head(`<metadata><standby xmlns="urn:hamgr:standby:1" token="t" state="active"><original><interface index="0" dev="uplink7"/></original></standby></metadata>`) + user + tail, head("") + shown + tail, "host-model"},
		"a mark with it":    {head(`<metadata><standby xmlns="urn:hamgr:standby:1" token="t" state="active"><original><cpu mode="maximum"/><interface index="0" dev="uplink7"/></original></standby></metadata>`) + user + tail, head("") + shown + tail, "maximum"},
		"the same":          {head("") + shown + tail, head("") + shown + tail, "custom"},
		"none":              {head("") + tail, head("") + tail, ""},
	} {
		got, err := virt.PortableXML(c.text, c.live)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if strings.Contains(c.live, shown) != strings.Contains(got, shown) || strings.Contains(c.text, note) != strings.Contains(got, note) {
			t.Errorf("%s: %s", name, got)
		}
		_, standby, err := render(standbyTree(t.Context(), Spec{XML: got}, "next"))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for _, xml := range []string{got, standby} {
			plain, err := virt.UserXML(xml)
			if err != nil {
				t.Errorf("%s: %v", name, err)
				continue
			}
			d, err := guestxml.Parse(plain)
			if strings.Contains(plain, virt.MarkNamespace) {
				t.Errorf("%s: hamgr's words are left: %s", name, plain)
			}
			if err != nil || d.CPU == nil != (c.want == "") || d.CPU != nil && d.CPU.Mode != c.want || d.Devices.Interfaces[0].Target.Dev != "uplink7" {
				t.Errorf("%s: the user's words are %s, %v", name, plain, err)
			}
		}
	}
}

// TestMoveXML: a guest that moves with its memory has that as its user wants it, and its QEMU waits. Afterwards nothing of hamgr's is left.
func TestMoveXML(t *testing.T) {
	text := "<domain type='kvm' id='7'><name>g1</name><memoryBacking><hugepages/><locked/></memoryBacking><devices>" + bootedDisk + "</devices></domain>"
	_, got, err := render(standbyTree(t.Context(), Spec{XML: text, Moves: true, Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}, "token"))
	must(t, err)
	for _, part := range []string{`file="/copies/vda.raw"`, "<hugepages/>", "<locked/>", `value="-incoming"`, `moves="true"`} {
		if !strings.Contains(got, part) {
			t.Errorf("it lacks %s:\n%s", part, got)
		}
	}
	if strings.Contains(got, "memfd") {
		t.Errorf("its memory is in a file, which only checkpoints need:\n%s", got)
	}
	plain, err := virt.UserXML(got)
	if err != nil || !strings.Contains(plain, "<hugepages/>") || strings.Contains(plain, "incoming") || strings.Contains(plain, virt.MarkNamespace) {
		t.Errorf("its definition: %v\n%s", err, plain)
	}
}

// TestUnknownTravels: libvirt has new elements each month. They go with the guest to another host, by a failover, a boot there or a move, through hamgr tune and back,
// wherever they are. The guest's disk has here the name that its copy has there, so all else has to be as it was.
func TestUnknownTravels(t *testing.T) {
	const disk = `<devices><disk type='file' device='disk'><driver name='qemu' type='raw' cache='none' discard='unmap'/><source file='/copies/vda.raw'/><target dev='vda' bus='virtio'/></disk>`
	byVirtInstall, err := os.ReadFile("../guestxml/testdata/virt-install.xml")
	must(t, err)
	text := strings.NewReplacer("<devices>", "<uuid>fa634761-98f6-40c2-bc7a-8ceeb54e746e</uuid><memoryBacking><locked/></memoryBacking><cpu mode='host-model'><topology cores='2'/></cpu><clock offset='utc'/>"+disk, " id='1'", "").Replace(string(byVirtInstall))
	spec := Spec{Disks: map[string]image.Image{"vda": {Path: "/copies/vda.raw", Format: "raw"}}}
	random := rand.New(rand.NewPCG(45, 12))
	for range 200 {
		before, err := guestxml.ReadTree(text)
		must(t, err)
		all := before.FindElements("//*")
		for range 5 {
			e := all[random.IntN(len(all))]
			if e.Tag == "source" && e.Parent().Tag == "disk" { // what is said of an image goes with it
				continue
			}
			e.CreateAttr("flux", fmt.Sprint(random.IntN(9)))
			e.CreateElement("quantum").CreateAttr("state", "on")
		}
		at := forOthersOf(t, before.String())
		for _, way := range []func() (string, error){
			func() (string, error) {
				_, out, err := render(standbyTree(t.Context(), withXML(spec, at), "token"))
				return out, err
			},
			func() (string, error) {
				_, out, err := render(bootTree(t.Context(), nil, withXML(spec, at)))
				return out, err
			},
			func() (string, error) {
				tuned, _, err := guestxml.TunedXML(at, func(string) bool { return true })
				must(t, err)
				back, _, left, err := guestxml.UntunedXML(tuned)
				if len(left) > 0 {
					t.Errorf("%q was not taken back", left)
				}
				return back, err
			},
		} {
			at, err = way()
			must(t, err)
			at = forOthersOf(t, at)
		}
		if at, err = virt.UserXML(at); err != nil || sorted(t, at) != sorted(t, before.String()) {
			t.Fatalf("%v\n%s\nwas\n%s", err, sorted(t, at), sorted(t, before.String()))
		}
	}
}

func withXML(spec Spec, text string) Spec {
	spec.XML = text
	return spec
}

// forOthersOf is what a host says of a guest that has the CPU model EPYC there.
func forOthersOf(t *testing.T, text string) string {
	live, err := guestxml.ReadTree(text)
	must(t, err)
	live.SelectElement("cpu").CreateAttr("mode", "custom")
	out, err := virt.PortableXML(text, live.String())
	must(t, err)
	return out
}

// sorted is a definition without what its order and its white space say, which is nothing.
func sorted(t *testing.T, text string) string {
	d, err := guestxml.ReadTree(text)
	must(t, err)
	var list []string
	for _, e := range d.FindElements("//*") {
		e.SortAttrs()
		line := e.GetPath() + " " + strings.TrimSpace(e.Text())
		for _, a := range e.Attr {
			line += " " + a.FullKey() + "=" + a.Value
		}
		list = append(list, line)
	}
	slices.Sort(list)
	return strings.Join(list, "\n")
}
