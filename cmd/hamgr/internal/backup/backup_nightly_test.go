package backup

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/test/check"
)

func TestNightlyBackupEnablesItsTimer(t *testing.T) {
	dir := t.TempDir()
	defer func(before string) { unitDir = before }(unitDir)
	unitDir = dir
	t.Setenv("PATH", dir)
	check.Must(t, os.WriteFile(dir+"/systemctl", []byte("#!/bin/sh\nprintf '%s\\n' \"$*\" >> "+dir+"/calls\n"), 0o755))
	j := &backupJob{
		app: &app{App: &command.App{Out: io.Discard, ErrOut: io.Discard}}, guest: "my web-1", dir: `/mnt/100% "nas"`,
	}
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	j.addFlags(cmd)
	check.Must(t, cmd.ParseFlags([]string{"--nightly", "--keep-daily", "7"}))
	check.Must(t, j.enableTimer(cmd))
	for path, want := range map[string]string{
		`hamgr-backup@my\x20web-1.service.d/nightly.conf`: "[Service]\n" +
			`Environment="DIRECTORY=/mnt/100%% \"nas\""` + "\n" +
			`Environment="OPTIONS=--keep-daily=7"` + "\n",
		"calls": "--quiet daemon-reload\n" + `--quiet enable --now hamgr-backup@my\x20web-1.timer` + "\n",
	} {
		if got, err := os.ReadFile(filepath.Join(dir, path)); string(got) != want {
			t.Errorf("got %q (%v) in %s, want %q", got, err, path, want)
		}
	}
}
