package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/storage/nbd"
)

// backupJob is one call of hamgr backup.
type backupJob struct {
	*app
	guest, dir string
	program    []string // that reads over NBD

	since, freeze, socket, disks string
	restore                      bool
}

func (a *app) backup() *cobra.Command {
	j := &backupJob{app: a}
	c := &cobra.Command{
		Use: "backup <guest> <directory> [-- <program> ...]", GroupID: "Guests", Short: "Back up a protected guest from its replica, or restore it",
		Long: `Back up a protected guest from its replica, as of one checkpoint. Its agent freezes its file systems for that checkpoint. The guest stays
protected, and its host reads nothing. Run this on the host that has the directory.

Each backup is a directory with qcow2 images and the guest's definition. With --since only the blocks that have changed are written, also
after a failover; the image of the earlier backup is then the backing file, and has to stay.

With --nbd a program reads the disks from a unix socket instead. Each disk is an export with its name, such as vda, and the dirty bitmap
"since" has what has changed. The directory gets the definition and the checksums, if the program succeeds.

With --restore the guest is defined on this host, with new images. Name one backup, or the directory with all for the newest.`,
		Example: `  hamgr backup web1 /srv/backups
  hamgr backup web1 /srv/backups --since last
  hamgr backup web1 /srv/backups --nbd /run/web1.sock -- nbdcopy 'nbd+unix:///vda?socket=/run/web1.sock' web1.raw
  hamgr backup web1 /srv/backups --restore`,
		Args: func(cmd *cobra.Command, args []string) error {
			own := args
			if n := cmd.ArgsLenAtDash(); n >= 0 {
				own = args[:n]
			}
			if (len(own) < len(args)) != (j.socket != "") {
				return errors.New("--nbd and a program after -- go together")
			}
			return cobra.ExactArgs(2)(cmd, own)
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, text string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveFilterDirs
			}
			return a.CompleteDomains(cmd, args, text)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			j.guest, j.dir, j.program = args[0], args[1], args[2:]
			if j.restore {
				return j.runRestore(cmd)
			}
			if cmd.Flags().Changed("disks") {
				return client.Failure(client.CodeBadRequest, "give --restore, too", "--disks is where a restored guest gets its images")
			}
			return j.run(cmd.Context())
		},
	}
	f := c.Flags()
	f.StringVar(&j.since, "since", "", "an earlier backup, or last for the newest in the directory; last makes a full backup if it has to")
	f.StringVar(&j.freeze, "freeze", client.FreezeAuto, "freeze its file systems: auto if its agent answers, on fails without that, off")
	f.StringVar(&j.socket, "nbd", "", "serve the disks at this unix socket while the program runs")
	f.BoolVar(&j.restore, "restore", false, "define the guest on this host from a backup")
	f.StringVar(&j.disks, "disks", "/var/lib/libvirt/images", "where --restore puts the images")
	for _, other := range []string{"since", "freeze", "nbd"} {
		c.MarkFlagsMutuallyExclusive("restore", other)
	}
	_ = c.RegisterFlagCompletionFunc("freeze", cobra.FixedCompletions([]string{client.FreezeAuto, client.FreezeOn, client.FreezeOff}, cobra.ShellCompDirectiveNoFileComp))
	return command.Confirmed(c)
}

// backupResult is what the command prints as JSON.
type backupResult struct {
	archive.Backup
	Node      string  `json:"node"` // that has the replica
	FrozenMS  float64 `json:"frozen_ms,omitempty"`
	NotFrozen string  `json:"not_frozen,omitempty"` // why
	Seconds   float64 `json:"seconds"`
}

func (j *backupJob) run(ctx context.Context) error {
	began := time.Now()
	since, err := j.earlier()
	if err != nil {
		return err
	}
	from, end, err := j.snapshot(ctx)
	if err != nil {
		return err
	}
	defer end()
	bar := j.Progress(j.guest + ": reading its replica on " + from.Node)
	defer bar.End()
	o := archive.Options{Since: since, Define: domain.WithImages, Progress: bar.Set}
	r := backupResult{Node: from.Node, FrozenMS: from.FrozenMS, NotFrozen: from.NotFrozen}
	if j.socket == "" {
		r.Backup, err = archive.Write(j.dir, from, o)
	} else {
		r.Backup, err = archive.Export(j.dir, from, o, func(disks []nbd.Export) error { bar.End(); return j.serveNBD(ctx, disks) })
	}
	if err != nil {
		return fmt.Errorf("%s was not backed up, and earlier backups are as they were: %w", j.guest, err)
	}
	bar.End()
	r.Seconds = time.Since(began).Round(time.Millisecond).Seconds()
	if r.External { // the output is the program's
		j.Out = j.ErrOut
	}
	return j.Print(r, r.describe)
}

func (r backupResult) describe(w io.Writer) {
	what := fmt.Sprintf("%d MiB", r.Stored()>>20)
	if r.External {
		what = "read over NBD"
	}
	if r.Since != "" {
		what += ", the changes since " + filepath.Base(r.Since)
	}
	fmt.Fprintf(w, "%s is backed up in %s: %s, in %.1f s\n", r.Domain, r.Dir, what, r.Seconds)
	switch r.Consistency {
	case client.Frozen:
		fmt.Fprintf(w, "Its file systems were frozen for %.0f ms.\n", r.FrozenMS)
	case client.CrashConsistent:
		fmt.Fprintf(w, "Its file systems were not frozen (%s), so the backup is as after a power cut.\n", r.NotFrozen)
	}
}

// earlier is the backup that --since names; nil: this one is a full one.
func (j *backupJob) earlier() (*archive.Backup, error) {
	if j.since == "" {
		return nil, nil
	}
	last, external := strings.EqualFold(j.since, "last"), j.socket != ""
	b, err := archive.Open(j.since)
	if last {
		b, err = archive.Last(j.dir, j.guest, external)
	} else if err != nil && j.since == filepath.Base(j.since) {
		b, err = archive.Open(filepath.Join(j.dir, j.since))
	}
	if err == nil && b.Domain != j.guest {
		err = fmt.Errorf("%s is a backup of %s", b.Dir, b.Domain)
	}
	if err == nil && !external {
		err = b.CanExtend()
	}
	switch {
	case err == nil:
		return &b, nil
	case last:
		fmt.Fprintf(j.ErrOut, "%s: this is a full backup: %v\n", j.guest, err)
		return nil, nil
	}
	return nil, client.Failure(client.CodeRefused, "leave --since out for a full backup", "--since %s: %v", j.since, err)
}

// endTimeout bounds the wait for the end of a snapshot, which its lease ends otherwise.
const endTimeout = 5 * time.Second

// snapshot begins one, and renews its lease until end is called.
func (j *backupJob) snapshot(ctx context.Context) (from archive.Source, end func(), err error) {
	api := j.Client()
	s, err := api.Snapshot(ctx, j.guest, client.SnapshotRequest{Freeze: j.freeze})
	if err != nil {
		return from, nil, err
	}
	reading, stop := context.WithCancel(ctx)
	from = archive.Source{Snapshot: s, Read: func(q client.SnapshotRead) ([]byte, error) { return api.ReadSnapshot(reading, s.Node, s.ID, q) }}
	go func() {
		for wait.For(reading, client.SnapshotLease/4) == nil {
			_, _ = from.Read(client.SnapshotRead{}) // the next read has the error
		}
	}()
	return from, func() {
		stop()
		ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTimeout)
		defer cancel()
		_, _ = api.ReadSnapshot(ending, s.Node, s.ID, client.SnapshotRead{End: true})
	}, nil
}
