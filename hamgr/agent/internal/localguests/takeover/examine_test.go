package takeover

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
)

// On a guest's first stay, standby.Boot defines it before it installs the firmware state.
func TestFirmwareStateIsInstalledAfterAnInterruptedBoot(t *testing.T) {
	for name, c := range map[string]struct {
		variables     string // that the power cut has left; empty if there is no file
		resumes, seen bool
		want          string
	}{
		"cut before the installation": {want: "replicated"},
		"cut after the boot":          {variables: "newer", want: "newer"},
		"removed by the owner later":  {seen: true},
		"resumed instead of booted":   {resumes: true},
	} {
		t.Run(name, func(t *testing.T) {
			nvram := filepath.Join(t.TempDir(), "VARS.fd")
			s := newSite(t, t.TempDir())
			s.extraXML = uefiSettings(nvram)
			s.receiveReplica(func(h *wire.Hello) {
				h.Boot, h.Firmware = !c.resumes, &wire.Firmware{Variables: []byte("replicated")}
			})
			s.failOverUntilDefine()
			s.define(currentMemory, s.replica.Path(0))
			if c.variables != "" {
				check.Must(t, os.WriteFile(nvram, []byte(c.variables), 0o600))
			}
			if c.seen {
				s.recordDisks(6)
			}

			s.complete()
			wantVariables(t, nvram, c.want)
			s.wantDefinition(currentMemory, s.replica.Path(0))
		})
	}
}
