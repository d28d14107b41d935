package guest

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *app) solo() *cobra.Command {
	job := soloJob{app: a, replicaIsResult: true}
	var force bool
	c := &cobra.Command{
		Use:   "solo <guest> [-- <command> ...]",
		Short: "Run a guest without its replica for a while, to work with virsh",
		Args: func(cmd *cobra.Command, args []string) error {
			switch n := cmd.ArgsLenAtDash(); {
			case n < 0 && len(args) > 1:
				return errors.New("put -- before the command, as in hamgr solo GUEST -- virsh list")
			case n < 0 || n == len(args):
				return cobra.ExactArgs(1)(cmd, args)
			case n != 1:
				return errors.New("expected exactly one guest before --")
			}
			return nil
		},
		Long: `Suspend a guest's replication, so that virsh can back up, snapshot, attach, detach or resize its devices.
If its host fails meanwhile, the guest is lost.

With a command, protection resumes when that exits. The exit code is the command's, or 125 if hamgr did not run it. It
simply runs if the guest is off or unprotected, and is refused where it could see outdated disks, as on the guest's
former host. $HAMGR_HOST is the current host. Standard output belongs to the command, so hamgr reports the new replica on
standard error, with -o json as one line.

Without a command, protection resumes after --for or hamgr protect, once libvirt's backup jobs have ended. Usually only
the changed blocks are copied. After you add a disk, resize a block device or leave an external snapshot, both hosts
read all data.`,
		Example: `  hamgr solo web1 -- virsh attach-disk web1 /srv/data.raw vdb --live --config
  hamgr solo web1 --for 2h`,
		ValidArgsFunction: a.CompleteOneProtected,
		RunE: func(cmd *cobra.Command, args []string) error {
			if job.period < time.Second {
				return apiv1.Failure(apiv1.CodeBadRequest, "use a duration such as 30m or 1h",
					"--for %s is too short", job.period)
			}
			job.guest, job.checkFirst = args[0], !force
			if len(args) > 1 {
				return job.run(cmd.Context(), args[1:])
			}

			p, err := job.request(cmd.Context(), job.period)
			if err != nil {
				return err
			}
			p, err = a.waitForSolo(cmd.Context(), p)
			if err != nil {
				return err
			}

			return a.Print(p, func(w io.Writer) {
				fmt.Fprintf(w, "%s runs without a replica until %s; run hamgr protect %s to protect it sooner\n",
					p.Domain, p.Alone.Local().Format(command.TimeLayout), shell.Arg(p.Domain))
			})
		},
	}

	f := c.Flags()
	f.DurationVar(&job.period, "for", time.Hour,
		"how long to suspend replication (at most 24h); with a command, a fallback in case hamgr solo is killed")
	f.DurationVar(&job.timeout, "timeout", 10*time.Minute,
		"how long to wait for protection after the command; the default is extended during a sync")
	f.BoolVar(&force, "force", false, "give up the replica even if no host could hold a new one")
	f.BoolVar(&job.ignoreOutdatedDisks, "ignore-outdated-disks", false,
		"run the command even if it could see outdated disks")
	return c
}

// reportReplica says that the job has ended its solo period. Standard output belongs to the job's work.
func (j *soloJob) reportReplica(p core.Protection) {
	if j.replicaIsResult {
		j.Report(p, command.DescribeReplica(p))
	} else {
		fmt.Fprint(j.ErrOut, command.DescribeReplica(p))
	}
}

// reportNoReplica says why the guest has no replica after the job. The exit code is still that of the job's work.
func (j *soloJob) reportNoReplica(err error) {
	j.Fail(apiv1.Failure(apiv1.CodeFailed, "see hamgr explain "+shell.Arg(j.guest),
		"%s is not protected again yet: %v", j.guest, err), "")
}
