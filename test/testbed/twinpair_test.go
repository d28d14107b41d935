package testbed

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// twinHook logs each call, and recognizes hamgr's copies in the way that the manual describes.
const twinHook = `#!/bin/sh
if grep -q 'state="waiting"'; then whose=copy; else whose=guest; fi
case $2 in started | *) echo "$1 $whose $2" >> /root/hook.log ;; esac
`

type twin struct {
	name   string
	number int // the last byte of its addresses
	host   string
}

func (g twin) address() string { return fmt.Sprint("10.78.0.", g.number) }

// script returns a shell script with the twin's variables.
func (g twin) script(text string) string {
	return fmt.Sprintf(`G=%s MAC=52:54:00:78:01:%02x IP=%s I=/var/lib/libvirt/images L=/var/log/libvirt/qemu
nic() { virsh -q domiflist $G | awk -v n=$1 'NR == n {print $5}'; }
%s`, g.name, g.number, g.address(), text)
}

type twins struct {
	t                *testing.T
	b                *Bed
	protected, plain twin
	announced        []string // the codes of the differences that hamgr has announced
	generation       uint64
	mode             core.Mode
	revision         int // of the description; see awaitReplica
	reboots          int // how often a failover has booted the protected twin
}

// startTwins starts two guests on h1. define is a script that writes the definition of each to /root/$G.xml.
func startTwins(t *testing.T, b *Bed, define string) *twins {
	w := &twins{t: t, b: b, protected: twin{"twina", 91, "h1"}, plain: twin{"twinb", 92, "h1"}}
	t.Cleanup(w.remove)
	for _, host := range []string{"h1", "h2"} {
		onHost(t, b, host, w.plain.script(`set -e; mkdir -p /etc/libvirt/hooks $I; truncate -s 1M $I/first.iso $I/second.iso
cat > /etc/libvirt/hooks/qemu <<'END'
`+twinHook+`END
chmod +x /etc/libvirt/hooks/qemu; touch /root/hook.log; systemctl restart libvirtd`))
	}
	for _, g := range []twin{w.protected, w.plain} {
		w.on(g, "set -e; truncate -s 8M $I/$G.raw\n"+define+`
virsh -q define /root/$G.xml; virsh -q start $G; virsh -q autostart $G
for log in $L/$G-*.log; do test ! -e $log || echo 'written before the protection' >> $log; done`)
	}
	w.awaitAnswers()
	return w
}

func (w *twins) remove() {
	ctx := context.WithoutCancel(w.t.Context())
	if w.t.Failed() { // The lab is taken down.
		return
	}
	_, err := w.b.Tell(ctx, "h3", "unprotect", w.protected.name)
	must(w.t, err)
	for _, host := range w.b.hosts {
		w.b.Run(ctx, host, `rm -f /etc/libvirt/hooks/qemu /root/hook.log
for g in twina twinb; do virsh domstate $g | grep -q running && virsh destroy $g; virsh undefine --nvram $g; done
rm -f /var/lib/libvirt/images/*.iso /var/lib/libvirt/images/twin* /var/log/libvirt/qemu/twin*`)
	}
}

// on runs a script on a twin's host, and returns its output.
func (w *twins) on(g twin, script string) string {
	w.t.Helper()
	return saidOn(w.t, w.b, g.host, g.script(script))
}

// onBoth runs commands for both twins. last follows the protected twin's commands without a delay.
func (w *twins) onBoth(commands []string, last string) {
	w.t.Helper()
	script := "set -e\n" + strings.Join(commands, "\n") + "\n"
	w.on(w.plain, script)
	w.on(w.protected, script+last)
}

func (w *twins) awaitAnswers() {
	w.t.Helper()
	must(w.t, w.b.WaitPing(w.t.Context(), w.protected.address()))
	must(w.t, w.b.WaitPing(w.t.Context(), w.plain.address()))
}

// protect protects one twin between h1 and h2, and notes the differences that hamgr announces.
func (w *twins) protect(mode core.Mode) {
	name := w.protected.name
	w.mode = mode
	said := tell(w.t, w.b, "h3", "protect", name, "--backup", "h2", "--mode", string(mode))
	w.awaitProtected()
	var rows []apiv1.CheckResult
	must(w.t, json.Unmarshal([]byte(order(w.t, w.b, "h3", "check", name, "-o", "json")), &rows))
	for _, row := range rows {
		if code, ok := strings.CutPrefix(row.Name, "differs: "); ok {
			w.announced = append(w.announced, code)
			if !row.Note && !strings.Contains(said, row.Detail) {
				w.t.Errorf("got this from hamgr protect, want it to say that %s:\n%s", row.Detail, said)
			}
		}
	}
}

// await waits until the protected twin's status satisfies ok.
func (w *twins) await(what string, ok func(apiv1.ProtectionStatus) bool) apiv1.ProtectionStatus {
	w.t.Helper()
	p, _ := await(w.t, w.b, what, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		p, err := s.Guest(w.protected.name)
		return err == nil && ok(p)
	}).Guest(w.protected.name)
	return p
}

// awaitProtected waits until the twin is protected in a new generation.
func (w *twins) awaitProtected() {
	w.t.Helper()
	p := w.await("the twin is protected", func(p apiv1.ProtectionStatus) bool {
		return p.Phase == core.Protected && p.Generation > w.generation
	})
	w.generation, w.protected.host = p.Generation, p.Primary
}

// awaitArrival waits until the twin is protected on the other host.
func (w *twins) awaitArrival() {
	w.t.Helper()
	for from := w.protected.host; w.protected.host == from; {
		w.awaitProtected()
	}
	w.awaitAnswers()
}

func (w *twins) backupHost() string {
	return map[string]string{"h1": "h2", "h2": "h1"}[w.protected.host]
}

// awaitReplica waits until the backup host has applied all earlier changes. It applies them in no particular order, so
// a second description has to follow the first. The backup host stores each one beside the replica's disks.
func (w *twins) awaitReplica() {
	w.t.Helper()
	for range 2 {
		w.revision++
		text := fmt.Sprint("revision-", w.revision)
		w.onBoth([]string{"virsh desc $G --live --config " + text}, "")
		awaitOn(w.t, w.b, w.backupHost(),
			"find /var/lib/hamgr/disks/"+w.protected.name+".* -type f -size -1024k | xargs grep -q "+text)
	}
}
