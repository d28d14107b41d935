package virt

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/test/check"
)

func TestRemoveAdditions(t *testing.T) {
	const (
		shared = `<memoryBacking><source type="memfd"/><access mode="shared"/></memoryBacking>`
		memfd  = `<memoryBacking><source type="memfd"/></memoryBacking>`
		file   = `<memoryBacking><source type="file"/></memoryBacking>`
		awaits = `<commandline xmlns="http://libvirt.org/schemas/domain/qemu/1.0">` +
			`<arg value="-incoming"/><arg value="defer"/></commandline>`
	)
	mark := func(attributes, original string) string {
		return `<metadata><standby xmlns="` + MarkNamespace + `" ` + attributes + `><original>` + original + `</original></standby></metadata>`
	}
	active := func(original string) string { return mark(`state="active"`, original) }
	devices := func(text string) string { return "<devices>" + text + "</devices>" }
	tap := func(name string) string { return `<interface><target dev="` + name + `"/></interface>` }
	cells := func(first, second string) string {
		return `<cpu><numa><cell id="0" memAccess="` + first + `"/><cell id="1" memAccess="` + second + `"/></numa></cpu>`
	}
	dimm := func(access string) string {
		return devices(`<memory access="` + access + `"><address slot="1"/></memory>`)
	}

	for name, c := range map[string]struct {
		before, want string
		keepMemory   bool
	}{
		"no mark":    {before: shared + awaits, want: shared + awaits},
		"a replica":  {before: mark(`state="waiting"`, "") + shared + awaits, want: mark(`state="waiting"`, "") + shared + awaits},
		"a failover": {before: active("") + shared + awaits},
		"a live migration, and memory that was shared later": {
			before: mark(`state="active" moves="true"`, "") + shared + awaits, want: shared,
		},
		"the owner's memory":        {before: active(file) + shared, want: file},
		"memory that was edited":    {before: active("") + file, want: file},
		"memory that has to stay":   {before: active("") + shared + awaits, want: active("") + shared, keepMemory: true},
		"nothing else is left":      {before: active("") + shared, want: active("") + shared, keepMemory: true},
		"the owner has chosen this": {before: active(memfd) + shared, want: memfd, keepMemory: true},
		"edited huge pages and locking": {
			before: active(`<memoryBacking><locked/></memoryBacking>`) + `<memoryBacking><hugepages/><source type="memfd"/></memoryBacking>`,
			want:   `<memoryBacking><hugepages/></memoryBacking>`,
		},
		"a private cell": {before: active(cells("shared", "private")) + shared + cells("shared", "shared"), want: cells("shared", "private")},
		"a private DIMM": {before: active(`<privateDIMM slot="1"/>`) + shared + dimm("shared"), want: dimm("private")},
		"taps": {
			before: active(`<interface index="1" dev="web"/><interface index="2" dev="former"/>`) +
				devices(tap("hs0123abcd0")+tap("hs0123abcd1")+tap("edited")),
			want: devices("<interface/>" + tap("web") + tap("edited")),
		},
		"a log": {
			before: active(`<log path="/log" append="off"/>`) + devices(`<serial><log file="/log" append="on"/></serial>`),
			want:   devices(`<serial><log file="/log" append="off"/></serial>`),
		},
	} {
		got, err := guestxml.ReadTree("<domain>" + c.before + "</domain>")
		check.Must(t, err)
		want, err := guestxml.ReadTree("<domain>" + c.want + "</domain>")
		check.Must(t, err)
		if changed := RemoveAdditions(got, c.keepMemory); got.String() != want.String() || changed != (c.before != c.want) {
			t.Errorf("%s: got %s (changed: %t), want %s", name, got, changed, want)
		}
	}
}
