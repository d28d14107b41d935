package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// soloLimit is for how long the command waits until the guest has no replica any more.
const soloLimit = 30 * time.Second

func (a *App) solo() *cobra.Command {
	var last, limit time.Duration
	c := &cobra.Command{
		Use: "solo <guest> [-- <command> ...]", GroupID: "Guests", Short: "Run a guest without its replica for a while, to work with virsh",
		Args: func(cmd *cobra.Command, args []string) error {
			if n := cmd.ArgsLenAtDash(); n < 0 || n == len(args) {
				return cobra.ExactArgs(1)(cmd, args)
			} else if n != 1 {
				return errors.New("one guest comes before --")
			}
			return nil
		},
		Long: `Run a guest without its replica for a while. Meanwhile virsh and backup tools can do what is refused while the guest is protected: back up
disks, take snapshots, attach and detach devices, resize disks. If the host dies in that time, the guest is lost.

With a command, that runs as soon as there are no checkpoints, and the guest is protected again when it has ended. The exit status is the command's,
or 125 if hamgr could not run it. On a guest that is off or not protected, the command just runs: scripts need not know.

Without a command, the replica is resumed after --for, or by hamgr protect, as soon as no backup of the disks is running. Only the writes since then are copied.`,
		Example: `  hamgr solo web1 -- virsh attach-disk web1 /srv/data.raw vdb --live --config
  hamgr solo web1 -- sh -c 'virsh domfsfreeze web1; lvcreate -s -n night -L 5G vg/web1; virsh domfsthaw web1'
  hamgr solo web1 --for 2h`,
		ValidArgsFunction: a.completeDomains,
		RunE: func(cmd *cobra.Command, args []string) error {
			seconds := int(last / time.Second)
			if seconds <= 0 {
				return client.Failure(client.CodeBadRequest, "1h is usual", "--for %s; give a time such as 30m", last)
			}
			if len(args) > 1 {
				return a.whileSolo(cmd.Context(), args[0], args[1:], seconds, limit)
			}
			p, err := a.beginSolo(cmd.Context(), args[0], seconds)
			if err != nil {
				return err
			}
			return a.Print(p, func(w io.Writer) {
				fmt.Fprintf(w, "%s runs without a replica until %s; hamgr protect %s ends that\n", p.Domain, p.Alone.Local().Format(moment), shell.Arg(p.Domain))
			})
		},
	}
	c.Flags().DurationVar(&last, "for", time.Hour, "how long, 24h at most; with a command, until then if hamgr is killed meanwhile")
	c.Flags().DurationVar(&limit, "timeout", 10*time.Minute, "how long to wait until the guest is protected again after a command")
	return c
}

func (a *App) beginSolo(ctx context.Context, domain string, seconds int) (p core.Protection, err error) {
	if err := a.Client().Do(ctx, http.MethodPatch, protectionPath(domain), client.ChangeRequest{SoloSeconds: &seconds}, &p); err != nil {
		return p, err
	}
	return a.waitForSolo(ctx, p)
}

// notRun is the exit status if the command was not run, as env, timeout and others have it.
const notRun = 125

// whileSolo runs a command while QEMU makes no checkpoints of a guest.
func (a *App) whileSolo(ctx context.Context, domain string, command []string, seconds int, limit time.Duration) error {
	now, err := a.find(ctx, domain)
	if exitCode(err) == 3 || now.Phase == core.Off {
		return a.RunHere(ctx, command)
	}
	if err == nil && now.Alone.IsZero() { // else it is its user's to end
		defer func() {
			p, err := a.endSolo(ctx, domain, true, limit)
			if err != nil {
				fmt.Fprintf(a.ErrOut, "%s: %s is not protected again yet: %v; see hamgr explain %s\n", a.name(), domain, err, shell.Arg(domain))
				return
			}
			fmt.Fprint(a.ErrOut, replicaOf(p)) // the output is the command's
		}()
		_, err = a.beginSolo(ctx, domain, seconds)
	}
	if err != nil {
		return &exitStatus{notRun, err}
	}
	return a.RunHere(ctx, command)
}

// commandEnd is how long an interrupted command may take to end.
const commandEnd = 30 * time.Second

// RunHere runs a user's command. Its failure gives the exit status.
func (a *App) RunHere(ctx context.Context, command []string) error {
	c := exec.CommandContext(ctx, command[0], command[1:]...)
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, a.Out, unfiltered(a.ErrOut)
	c.Cancel, c.WaitDelay = func() error { return c.Process.Signal(syscall.SIGTERM) }, commandEnd
	err := c.Run()
	ended, ok := errors.AsType[*exec.ExitError](err)
	if !ok && err != nil {
		return &exitStatus{notRun, err}
	}
	if !ok {
		return nil
	}
	if by, ok := ended.Sys().(syscall.WaitStatus); ok && by.Signaled() {
		return &exitStatus{128 + int(by.Signal()), nil} // as a shell has it
	}
	return &exitStatus{ended.ExitCode(), nil}
}

// waitForSolo waits until QEMU makes no checkpoints any more, and so refuses nothing.
func (a *App) waitForSolo(ctx context.Context, p core.Protection) (core.Protection, error) {
	ctx, cancel := context.WithTimeout(ctx, soloLimit)
	defer cancel()
	for q := a.guest(p.Domain); ; {
		now, err := q.next(ctx)
		alone := now.Phase == core.Solo && now.Stats != nil && !now.Stats.Session
		if err == nil && (alone || now.Phase == core.Off) {
			return now.Protection, nil
		}
		if ctx.Err() != nil {
			return p, client.Failure(client.CodeFailed, "see hamgr explain "+shell.Arg(p.Domain), "%s still has a replica, or its host does not answer", p.Domain)
		}
	}
}

// endSolo gives a guest its replica back before the time. If it is to wait, the guest is protected then.
func (a *App) endSolo(ctx context.Context, domain string, wait bool, limit time.Duration) (p core.Protection, err error) {
	order, cancel := context.WithTimeout(context.WithoutCancel(ctx), soloLimit) // an interrupted command has begun it
	defer cancel()
	if err := a.Client().Do(order, http.MethodPatch, protectionPath(domain), client.ChangeRequest{SoloSeconds: new(int)}, &p); err != nil || !wait || p.Phase == core.Off {
		return p, err
	}
	if err := a.waitProtected(ctx, domain, limit); err != nil {
		return p, err
	}
	now, err := a.find(ctx, domain)
	return now.Protection, err
}

func replicaOf(p core.Protection) string {
	if p.Phase == core.Protected {
		return fmt.Sprintf("%s is %s: %s -> %s\n", p.Domain, p.Phase, p.Primary, p.Backup)
	}
	if p.Phase == core.Off {
		return fmt.Sprintf("%s is off on %s, and is protected when it starts\n", p.Domain, p.Primary)
	}
	return p.Domain + " gets a replica now\n"
}
