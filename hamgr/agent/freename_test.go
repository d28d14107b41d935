package agent

import (
	"fmt"
	"os"
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

// A user may have started that guest here, and a record would let hamgr remove its definition.
func TestDefinitionOfARunningGuestIsNotRecorded(t *testing.T) {
	if !onOwnHost(t) {
		return
	}
	b := newBench(t)
	h := b.a.node.Libvirt
	b.define(fileDisk(h.Images.Own + "/web1." + oldUUID + "/3/vda.raw"))
	off, err := h.Inspect(t.Context(), "web1")
	b.must(err)
	wantRecorded := func(when string, want bool) {
		t.Helper()
		b.must(b.a.FreeName(t.Context(), "web1", oldUUID, off.XML))
		if got, _ := definition.IsRecorded(h, oldUUID); got != want {
			t.Errorf("%s: got recorded = %t, want %t", when, got, want)
		}
	}

	b.must(h.StartDomain(t.Context(), "web1", 0, nil))
	b.must(os.MkdirAll("/run/libvirt/qemu", 0o700))
	b.must(os.WriteFile("/run/libvirt/qemu/web1.pid", fmt.Append(nil, os.Getpid()), 0o600))
	wantRecorded("while it runs", false)
	b.must(h.Destroy(t.Context(), "web1"))
	wantRecorded("after it has stopped", true)
}
