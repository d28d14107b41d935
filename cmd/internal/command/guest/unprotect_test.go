package guest

import (
	"testing"
)

// libvirt ignores virsh autostart --disable while hamgr keeps autostart off, so hamgr cannot notice that command.
func TestUnprotectMentionsAutostart(t *testing.T) {
	n := newNode(t)
	n.Answers["DELETE /v1/protections/web1"] = []any{map[string]any{"domain": "web1", "autostart": true}}
	n.Want(t, 0, "virsh autostart --disable", "", "unprotect", "web1")
}
