package agent

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"libvirt.org/go/libvirt"
)

func TestCopiedGuestWaitsForAnOperatorUntilItIsShutDown(t *testing.T) {
	b, dir := newBench(t), t.TempDir()
	host := b.a.node.Libvirt
	b.must(errors.Join(
		host.Define(t.Context(), guestXML("web1", oldUUID, 65536, "")),
		os.WriteFile(filepath.Join(dir, "guests.json"), []byte(`{"web1":{"copied":true}}`), 0o600),
	))
	wantWaiting := func(step string, change func(*libvirt.Domain) error, want ...string) {
		b.must(host.WithDomain(t.Context(), "web1", step, change))
		if got := ReleaseSure(t.Context(), host, dir, slog.New(slog.DiscardHandler)); !slices.Equal(got, want) {
			t.Errorf("%s: got the waiting guests %q, want %q", step, got, want)
		}
	}
	wantWaiting("start", (*libvirt.Domain).Create, "web1")
	wantWaiting("shut down", (*libvirt.Domain).Shutdown)
}
