package backup

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/test/check"
)

func TestNightlyBackupEnablesItsTimer(t *testing.T) {
	dir := t.TempDir()
	defer func(before string) { unitDir = before }(unitDir)
	unitDir = dir
	t.Setenv("PATH", dir)
	check.Must(t, os.WriteFile(dir+"/systemctl", []byte("#!/bin/sh\nprintf '%s\\n' \"$*\" >> "+dir+"/calls\n"), 0o755))
	var stderr strings.Builder
	j := &backupJob{
		app: &app{App: &command.App{Out: io.Discard, ErrOut: &stderr}}, guest: "my web-1", dir: `/mnt/100% "nas"`,
	}
	cmd := &cobra.Command{}
	cmd.SetContext(t.Context())
	j.addFlags(cmd)
	check.Must(t, cmd.ParseFlags([]string{"--nightly", "--keep-daily", "7"}))
	check.Must(t, j.enableTimer(cmd))
	if !strings.Contains(stderr.String(), "can be lost with this host") {
		t.Errorf("got %q, want a warning about the directory", &stderr)
	}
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

func TestNightlyBackupWarnsOfLocalDirectories(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	check.Must(t, err)
	check.Must(t, os.Mkdir(top+"/local", 0o755))
	check.Must(t, os.Symlink("local", top+"/to-local"))
	check.Must(t, os.Symlink("..", top+"/local/to-share"))
	mounts := []*mountinfo.Info{{Mountpoint: "/", FSType: "nfs4"}, {Mountpoint: top + "/local", FSType: "ext4"}}
	t.Cleanup(func() { readMounts = storageid.ReadMounts })

	for _, c := range []struct {
		dir    string
		mounts []*mountinfo.Info
		warns  bool
	}{
		{"/", mounts, false},
		{"/local/to-share", mounts, false},
		{"/local", mounts, true},
		{"/to-local", mounts, true},
		{"/missing", mounts, true},
		{"/", nil, true},
	} {
		readMounts = func() ([]*mountinfo.Info, error) { return c.mounts, nil }
		var stderr strings.Builder
		j := &backupJob{app: &app{App: &command.App{ErrOut: &stderr}}, dir: top + c.dir}
		j.warnIfLocal()
		if warns := stderr.Len() > 0; warns != c.warns {
			t.Errorf("%s with %d mounts: got %q, want a warning: %t", c.dir, len(c.mounts), &stderr, c.warns)
		}
	}
}
