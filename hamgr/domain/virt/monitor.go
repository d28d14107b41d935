package virt

import (
	"context"
	"os"
	"regexp"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/qmp"
)

// Monitor returns a QMP client for the domain's QEMU. Commands go through libvirt, one at a time. A command whose
// context is done while it is still queued is never sent.
func (h *Host) Monitor(name string) *qmp.Client {
	return qmp.New(monitorTransport{host: h, name: name})
}

// monitorTransport carries QMP commands through libvirt's monitor passthrough.
type monitorTransport struct {
	*qmp.Passthrough // always nil; it only completes the interface, as qmp.Client calls nothing but RunContext
	host             *Host
	name             string
}

var _ qmp.ContextRunner = monitorTransport{}

// idempotentCommand matches the commands that can safely be sent again if libvirtd restarts before it has delivered
// the reply. Without that retry, such a restart could abort a nearly complete initial sync.
var idempotentCommand = regexp.MustCompile(
	`^\s*{\s*"execute"\s*:\s*"(query-[a-z-]+|qom-get|qom-list|qom-set|migrate-set-[a-z]+|getfd|stop)"`)

// RunContext sends one command, with optional file descriptors, and returns QEMU's reply.
func (m monitorTransport) RunContext(ctx context.Context, command []byte, files ...*os.File) ([]byte, error) {
	const flags = libvirt.DOMAIN_QEMU_MONITOR_COMMAND_DEFAULT
	canRetry := func() bool { return idempotentCommand.Match(command) }
	op := "monitor of " + m.name
	reply, err := queryDomain(ctx, m.host, m.name, op, canRetry, func(d *libvirt.Domain) (string, error) {
		if len(files) == 0 { // libvirt before 8.2 lacks the variant with files.
			return d.QemuMonitorCommand(string(command), flags)
		}
		var sent []os.File
		for _, f := range files {
			sent = append(sent, *f)
		}
		reply, received, err := d.QemuMonitorCommandWithFiles(string(command), sent, flags)
		for _, f := range received {
			f.Close()
		}
		return reply, err
	})
	return []byte(reply), err
}

// RunState returns the guest's state according to QEMU (RunState in the QAPI schema). libvirt handles QEMU's events and
// replies in order, so after RunState has returned, PauseReason reflects all earlier events.
func (h *Host) RunState(ctx context.Context, name string) (string, error) {
	var reply struct{ Status string }
	err := h.Monitor(name).Execute(ctx, "query-status", nil, &reply)
	return reply.Status, err
}

// humanMonitorCommand runs a command of QEMU's human monitor (HMP), and returns its output.
func (h *Host) humanMonitorCommand(ctx context.Context, name, command string) (output string, err error) {
	err = h.Monitor(name).Execute(ctx, "human-monitor-command", map[string]string{"command-line": command}, &output)
	return output, err
}
