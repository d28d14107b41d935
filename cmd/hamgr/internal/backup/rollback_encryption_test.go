package backup

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/volume"
)

func TestRollbackOfEncryptedDisksChecksItsDirectory(t *testing.T) {
	volume.Isolate(t, func(system volume.Isolated) {
		encrypted, plain := system.OnDMCrypt(), t.TempDir()
		system.Replace("/etc", map[string]string{"hamgr/hamgr.yaml": ""})

		h, socket := newBackupHost(t), filepath.Join(encrypted, "s")
		guest := &h.status.Protections[0]
		guest.Encrypted = []string{"vda"}
		listener, err := net.Listen("unix", socket)
		check.Must(t, err)
		daemon := &httptest.Server{Listener: listener, Config: &http.Server{Handler: h.mux}}
		daemon.Start()
		defer daemon.Close()

		for _, c := range []struct {
			dir, accept string
			refused     bool
		}{{plain, "clock", true}, {plain, "unencrypted", false}, {encrypted, "clock", false}} {
			settings := "identity: /etc/hamgr/identity\nsocket: " + socket + "\naccept: [" + c.accept + "]\n"
			check.Must(t, os.WriteFile(config.DefaultPath, []byte(settings), 0o600))
			r := rollback{backupJob: &backupJob{app: &app{&command.App{}}, guest: guest.Domain, disks: c.dir}}
			err := r.checkGuest(t.Context(), archive.Backup{UUID: guest.UUID})
			if (err != nil) != c.refused || err != nil && !strings.Contains(err.Error(), "must stay encrypted") {
				t.Errorf("got %v, want %+v", err, c)
			}
			r.inPlace = true // The directory may then stay unused.
			check.Must(t, r.checkGuest(t.Context(), archive.Backup{UUID: guest.UUID}))
		}
	})
}
