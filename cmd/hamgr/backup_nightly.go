package main

import (
	"cmp"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/durable"
)

// unitDir has the administrator's systemd units. Tests replace it.
var unitDir = "/etc/systemd/system"

// runNightly backs up the guest, and then enables the package's timer for it on this host.
func (j *backupJob) runNightly(cmd *cobra.Command) (err error) {
	if _, err := exec.LookPath("systemctl"); err != nil {
		return apiv1.Failure(apiv1.CodeRefused, "schedule hamgr backup with --overdue-after in another way", "--nightly needs systemd: %v", err)
	}
	if j.dir, err = filepath.Abs(j.dir); err != nil {
		return err
	}
	if !cmd.Flags().Changed("overdue-after") {
		_ = cmd.Flags().Set("overdue-after", "36h") // The value is valid.
	}
	j.since = "last"
	r, err := j.createAndPrune(cmd)
	if err == nil {
		err = j.enableTimer(cmd)
	}
	return j.printResult(r, err)
}

// enableTimer passes the directory and the flags of this command on to the guest's service.
func (j *backupJob) enableTimer(cmd *cobra.Command) error {
	var options []string
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "nightly" {
			options = append(options, "--"+f.Name+"="+f.Value.String())
		}
	})
	assign := func(name, value string) string {
		return "Environment=" + strings.ReplaceAll(strconv.Quote(name+"="+value), "%", "%%") + "\n"
	}
	name := "hamgr-backup@" + strings.ReplaceAll(unit.UnitNameEscape(j.guest), `\x2d`, "-")
	dropIn := filepath.Join(unitDir, name+".service.d", "nightly.conf")
	text := "[Service]\n" + assign("DIRECTORY", j.dir) + assign("OPTIONS", strings.Join(options, " "))
	err := cmp.Or(durable.MkdirAll(filepath.Dir(dropIn), 0o755), durable.Replace(dropIn, []byte(text)))
	for _, args := range [][]string{{"daemon-reload"}, {"enable", "--now", name + ".timer"}} {
		if err == nil {
			err = j.RunCommand(cmd.Context(), append([]string{"systemctl", "--quiet"}, args...))
		}
	}
	if err != nil {
		return fmt.Errorf("%s was backed up, but %s.timer could not be enabled: %w", j.guest, name, err)
	}
	fmt.Fprintf(j.ErrOut, "%s is backed up every night by %s.timer on this host\n", j.guest, name)
	return nil
}
