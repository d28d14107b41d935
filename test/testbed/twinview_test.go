package testbed

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beevik/etree"

	differences "github.com/hamgr/hamgr/internal/guestdifferences"
)

// symptoms has the observations that each announced difference explains, as "KEY: UNPROTECTED -> PROTECTED".
var symptoms = map[string][]string{
	"commands": {`^virsh dump: works -> fails$`},
	"list":     {`^listed on another host:  -> \[hamgr`},
	"hooks":    {`^hook for a copy:  -> called$`},
	"taps": {
		`^live/devices/interface\d*/target@dev: vnetN -> hs`,
		`^filters on taps: false -> true$`,
	},
	"definition": {
		`^live/metadata/standby`, `^live/memoryBacking/`, `^live/commandline/`, `^live@qemu:  -> `,
		`^live/devices/(serial|console)\d*/(source|log)@append: (off)? -> on$`,
		`^dominfo/Messages`,
	},
	"disks": {
		`^(live|config)/devices/disk/source@file: \S+ -> /var/\S+/disks/GUEST\.`,
		`^(live|config)/devices/disk/driver@(type|cache|discard): `,
		`^(live|config)/devices/disk/backingStore`,
	},
	"timezone":  {`^live/clock@(offset|timezone): `},
	"autostart": {`^dominfo/Autostart: enable -> disable$`},
}

func isAnnounced(observation string, codes []string) bool {
	return slices.ContainsFunc(codes, func(code string) bool {
		return slices.ContainsFunc(symptoms[code], func(s string) bool { return regexp.MustCompile(s).MatchString(observation) })
	})
}

func TestTwinSymptomsAreInTheTable(t *testing.T) {
	for code := range symptoms {
		if !slices.ContainsFunc(differences.Table, func(d differences.Difference) bool { return d.Code == code }) {
			t.Errorf("got symptoms for %s, want only codes from the table of differences", code)
		}
	}
}

// identities are the parts of an observation that differ between any two guests, or between two starts of one.
var identities = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`twin[ab]`), "GUEST"},
	{regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`), "UUID"},
	{regexp.MustCompile(`52:54:00(:[0-9a-f]{2}){3}`), "MAC"},
	{regexp.MustCompile(`10\.78\.0\.\d+`), "IP"},
	{regexp.MustCompile(`(vnet|/dev/pts/|/channel/|/domain-)\d+`), "${1}N"},
}

// assigned matches the keys whose values libvirt assigns at each start.
var assigned = regexp.MustCompile(`^live@id$|/graphics\d*@port$|/source@index$|^dominfo/(Id|CPU time|State)$`)

// observe returns what a twin's owner sees of it with virsh, in the hosts' files and devices, and in the hook's log.
func (w *twins) observe(g twin) map[string]string {
	w.t.Helper()
	seen := map[string]string{}
	for view, flag := range map[string]string{"live": "", "config": "--inactive"} {
		doc := etree.NewDocument()
		must(w.t, doc.ReadFromString(w.on(g, "virsh dumpxml $G "+flag)))
		flatten(seen, view, doc.Root())
	}
	if w.reboots > 0 && seen["live/devices/disk2/source@file"] == "" {
		delete(seen, "live/devices/disk2/driver@type") // At each boot, libvirt forgets the format of an empty CD drive.
	}
	for line := range strings.Lines(w.on(g, "virsh dominfo $G")) {
		if key, value, ok := strings.Cut(line, ":"); ok && !strings.HasPrefix(line, " ") {
			seen["dominfo/"+key] = strings.TrimSpace(value)
		}
	}
	seen["virsh dump"] = w.on(g, `virsh dump $G /root/$G.dump --live >/dev/null 2>&1 && echo works || echo fails; rm -f /root/$G.dump`)
	seen["filters on taps"] = fmt.Sprint(w.on(g, "tc filter show dev $(virsh -q domiflist $G | awk '{print $1; exit}') ingress") != "")
	seen["emptied logs"] = saidOn(w.t, w.b, "h1", g.script("grep -sL 'before the protection' $L/$G-*.log; true"))
	hookCalls := ""
	for _, host := range []string{"h1", "h2"} {
		hookCalls += saidOn(w.t, w.b, host, "cat /root/hook.log") + "\n"
		if title, listed := w.titleOn(host, g); listed && host != g.host {
			seen["listed on another host"] = title + "."
		}
	}
	seen["hook for the guest's start"] = fmt.Sprint(strings.Count(hookCalls, g.name+" guest prepare") - w.boots(g))
	if strings.Contains(hookCalls, g.name+" copy prepare") {
		seen["hook for a copy"] = "called"
	}
	for key, value := range seen {
		for _, id := range identities {
			value = id.pattern.ReplaceAllString(value, id.with)
		}
		if seen[key] = strings.TrimSpace(value); assigned.MatchString(key) {
			delete(seen, key)
		}
	}
	return seen
}

// titleOn returns the title that libvirt on a host lists for a twin.
func (w *twins) titleOn(host string, g twin) (title string, listed bool) {
	text, err := w.b.Host(host).Exec(w.t.Context(), "virsh", "-q", "desc", "--title", g.name)
	return strings.TrimSpace(text), err == nil
}

// awaitLabel waits until the definition that the twin has left on its backup host, if any, warns against starting it.
func (w *twins) awaitLabel() {
	w.t.Helper()
	until(w.t, w.b, func() error {
		title, err := w.b.Run(w.t.Context(), w.backupHost(), w.protected.script(
			`if virsh -q list --all --persistent --name | grep -qx $G; then virsh -q desc --config --title $G; else echo '[hamgr'; fi`))
		if err == nil && !strings.HasPrefix(title, "[hamgr") {
			err = fmt.Errorf("%s has a definition of the twin with the title %q", w.backupHost(), title)
		}
		return err
	})
}

// boots returns how often hamgr has booted a twin after a failover.
func (w *twins) boots(g twin) int {
	if g == w.protected {
		return w.reboots
	}
	return 0
}

// flatten adds the attributes and texts of an element and its descendants. Repeated siblings are numbered from 2.
func flatten(seen map[string]string, path string, e *etree.Element) {
	for _, a := range e.Attr {
		seen[path+"@"+a.Key] = a.Value
	}
	if text := strings.TrimSpace(e.Text()); text != "" || len(e.Attr)+len(e.ChildElements()) == 0 {
		seen[path] = "'" + text + "'"
	}
	count := map[string]int{}
	for _, child := range e.ChildElements() {
		name := child.Tag
		if name == "controller" { // Their order has no meaning.
			name += "-" + child.SelectAttrValue("type", "") + child.SelectAttrValue("index", "")
		}
		if count[name]++; count[name] > 1 {
			name += fmt.Sprint(count[name])
		}
		flatten(seen, path+"/"+name, child)
	}
}
