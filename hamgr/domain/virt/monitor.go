package virt

import (
	"context"
	"os"
	"regexp"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/qmp"
)

// Monitor is QEMU's monitor behind a domain. QEMU is asked one thing at a time: a command that is given up before its turn never
// gets there. Not for a waiting standby.
func (h *Host) Monitor(name string) *qmp.Client {
	return qmp.New(monitorOf{host: h, name: name})
}

type monitorOf struct {
	*qmp.Passthrough // nil: qmp.Client uses RunContext alone
	host             *Host
	name             string
}

var _ qmp.ContextRunner = monitorOf{}

// RunContext sends one command. virDomainQemuMonitorCommandWithFiles is for files only: libvirt before 8.2 does not have it.
func (m monitorOf) RunContext(ctx context.Context, command []byte, files ...*os.File) ([]byte, error) {
	again := func() bool { return repeatable.Match(command) }
	out, err := ask(ctx, m.host, m.name, "monitor of "+m.name, again, func(d *libvirt.Domain) (string, error) {
		if len(files) == 0 {
			return d.QemuMonitorCommand(string(command), libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT)
		}
		var in []os.File
		for _, f := range files {
			in = append(in, *f)
		}
		out, unwanted, err := d.QemuMonitorCommandWithFiles(string(command), in, libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT)
		for _, f := range unwanted {
			f.Close()
		}
		return out, err
	})
	return []byte(out), err
}

// repeatable are commands that have no other effect when they are sent twice, as when libvirtd is restarted before it has passed the answer
// on. Without the end of a first copy, all of it would begin again.
var repeatable = regexp.MustCompile(`^\s*{\s*"execute"\s*:\s*"(query-[a-z-]+|qom-get|qom-list|qom-set|migrate-set-[a-z]+|getfd|stop)"`)
