package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
)

func TestRestoredOptionsAreDescribed(t *testing.T) {
	b := newBench(t)
	close(b.a.ready)
	b.define(fileDisk("/images/web1.raw"))
	describe := func() apiv1.DomainInfo {
		d, err := b.a.Domain(t.Context(), "web1", 0)
		b.must(err)
		return d
	}
	const warning = "the options from its backup"
	dir, uuid := b.a.node.Libvirt.Images.Own, describe().UUID
	b.must(definition.SetRestoredOptions(dir, uuid, &apiv1.RestoredOptions{Prefer: "h2"}))
	if d := describe(); d.Restored == nil || d.Restored.Prefer != "h2" || strings.Contains(d.Findings.Warnings.String(), warning) {
		t.Errorf("got the options %+v and the warnings %q, want the stored options", d.Restored, d.Warnings)
	}
	b.must(os.WriteFile(filepath.Join(dir, "restored", uuid), []byte("{"), 0o600))
	if d := describe(); !strings.Contains(d.Findings.Warnings.String(), warning) {
		t.Errorf("got the warnings %q, want one about the damaged file", d.Warnings)
	}
}
