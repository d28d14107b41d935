package backup

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// backupJob holds the arguments and flags of hamgr backup and its subcommands.
type backupJob struct {
	*app
	guest, dir string
	guests     []string // of list and verify; empty with --all
	program    []string // reads the disks over NBD

	// The flags for creating a backup. socket is --nbd, and escaped is --systemd-instance.
	since, freeze, socket       string
	freezeTimeout, overdueAfter time.Duration
	maxChain                    int
	verifyChain, escaped        bool

	// The flags for scheduled backups.
	all, nightly bool
	oncePer      time.Duration
	node         string // this host's name, if it is known
	misplaced    error  // if not nil, the backup is written, but counts as failed

	// The flags for pruning.
	policy archive.Policy
	dryRun bool

	// The flags for restoring.
	disks, copyName               string
	trustDefinition, skipFirmware bool
	host                          *virt.Host // nil until a restore has connected to libvirt
	rollback                      *rollback  // nil for a plain restore
}

const backupHelp = `Back up a protected guest from its replica, as of one checkpoint. The guest agent freezes the file systems
for it. Run the command on the host that has the directory. A failed backup raises an alarm.

Each backup is a subdirectory with qcow2 images, the guest's definition, its options and checksums. One made with --since
depends on the earlier one, so delete backups only with "hamgr backup prune" or the --keep flags.

With --nbd, a program reads the disks instead. Each export is named after its target, such as vda, and the dirty bitmap
"since" marks the changed blocks. If the program succeeds, the directory receives the definition and the checksums.

With --once-per, several hosts can run the same command, with the same directory path. One backs up each guest, and
another takes over if it fails. Periods start at midnight. Without --all, the host that made the period's backup can
repeat it.`

func (a *app) backup() *cobra.Command {
	j := &backupJob{app: a}
	c := &cobra.Command{
		Use:   "backup <guest> <directory> [-- <program> ...]",
		Short: "Back up a protected guest, and list, verify, prune or restore backups",
		Long:  backupHelp,
		Example: `  hamgr backup web1 /srv/backups
  hamgr backup web1 /srv/backups --since last --keep-daily 7 --keep-weekly 4
  hamgr backup web1 /srv/backups --nightly --keep-daily 7
  hamgr backup --all /srv/backups --since last --once-per 24h
  hamgr backup web1 /srv/backups --nbd /run/web1.sock -- \
    nbdcopy 'nbd+unix:///vda?socket=/run/web1.sock' web1.raw`,
		Args:              j.checkArguments,
		ValidArgsFunction: j.complete,
		RunE:              j.runBackupCommand,
	}
	j.addFlags(c)
	c.AddCommand(
		j.subcommand(listCommand(), j.runList, "all"),
		j.subcommand(verifyCommand(), j.runVerify, "all"),
		j.subcommand(pruneCommand(), j.runPrune, "keep-last", "keep-daily", "keep-weekly", "keep-monthly", "dry-run"),
		j.subcommand(restoreCommand("hamgr backup restore"), j.runRestore, restoreFlags...),
	)
	return c
}

// subcommand makes c a subcommand of hamgr backup that calls run and shows only the flags in visibleFlags.
//
// A guest can have the name of a subcommand, so one with a single argument runs a backup: "hamgr backup list DIR" backs
// up the guest named list. A subcommand therefore defines all flags, and hides the others.
func (j *backupJob) subcommand(
	c *cobra.Command, run func(*cobra.Command) error, visibleFlags ...string,
) *cobra.Command {
	j.addFlags(c)
	if c.Name() == "prune" {
		c.Flags().BoolVar(&j.dryRun, "dry-run", false, "show what would be removed, but remove nothing")
	}
	if c.Name() == "restore" {
		j.addRestoreFlags(c)
		j.addNameFlag(c)
	}
	takesSeveral := slices.Contains(visibleFlags, "all")
	if takesSeveral {
		c.Flags().Lookup("all").Usage = "include the backups of all guests"
	}
	c.Flags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	for _, name := range visibleFlags {
		c.Flags().Lookup(name).Hidden = false
	}

	isPlainBackup := func(args []string) bool { return len(argsBeforeDash(c, args)) == 1 && !j.dryRun && !j.all }
	c.ValidArgsFunction = j.complete
	c.Args = func(_ *cobra.Command, args []string) (err error) {
		if isPlainBackup(args) {
			return j.checkProgram(c, args)
		}
		c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			if f.Hidden && f.Changed {
				err = fmt.Errorf("--%s cannot be used with %s", f.Name, c.CommandPath())
			}
		})
		if takesSeveral {
			return errors.Join(err, j.checkGuestsAndDirectory(args))
		}
		return errors.Join(err, checkGuestAndDirectory(args))
	}

	c.RunE = func(_ *cobra.Command, args []string) error {
		if !isPlainBackup(args) {
			last := len(args) - 1
			j.guests, j.dir = args[:last], args[last]
			if !takesSeveral {
				j.guest = args[0]
			}
			if c.Name() != "restore" { // restore prints its own warning.
				j.warnIfOutdated(c.Context(), j.guests...)
			}
			return run(c)
		}
		err := j.runBackupCommand(c, append([]string{c.Name()}, args...))
		if e, ok := errors.AsType[*apiv1.Error](err); ok && e.Code == apiv1.CodeNotFound {
			advice := fmt.Sprintf("to %s backups, name the guest too: %s GUEST DIRECTORY", c.Name(), c.CommandPath())
			return apiv1.Failure(e.Code, advice, "the guest's name is missing")
		}
		return err
	}

	return c
}

func (j *backupJob) runBackupCommand(cmd *cobra.Command, args []string) error {
	if j.all {
		j.dir = args[0]
	} else {
		j.guest, j.dir, j.program = args[0], args[1], args[2:]
	}

	if j.escaped {
		j.guest = unescapeInstance(j.guest)
	}

	if err := j.checkBackupFlags(cmd); err != nil {
		return err
	}
	if j.dir == "" {
		return j.reportNoDirectory(cmd)
	}
	if j.nightly {
		return j.runNightly(cmd)
	}
	if j.all || j.oncePer > 0 {
		return j.runScheduled(cmd)
	}
	return j.printResult(j.createAndPrune(cmd))
}
