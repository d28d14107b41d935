package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/archive"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/domain"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/storage/wire"
)

// restoreLimit bounds each answer of libvirt, and each read of an image.
const restoreLimit = time.Minute

// restoreResult is what hamgr backup --restore prints as JSON.
type restoreResult struct {
	Domain string            `json:"domain"`
	From   string            `json:"from"`
	Time   time.Time         `json:"time"` // of the backup
	Images map[string]string `json:"images"`
}

// runRestore needs libvirt, and no hamgr or cluster: a backup may be all that is left.
func (j *backupJob) runRestore(cmd *cobra.Command) error {
	ctx := cmd.Context()
	b, err := j.toRestore()
	if err != nil {
		return err
	}
	if j.disks, err = filepath.Abs(j.disks); err != nil {
		return err
	}
	if err := j.runsNowhere(ctx, b); err != nil {
		return err
	}
	cfg, _ := config.Load(config.DefaultPath, "") // without one, the defaults count
	asking, cancel := context.WithTimeout(ctx, restoreLimit)
	defer cancel()
	host, err := domain.Open(asking, cfg.LibvirtURI)
	if err != nil {
		return err
	}
	defer host.Close()
	host.Images.Own = cfg.DiskDir
	defined, err := host.MayRestore(asking, b.Domain, b.UUID)
	if err == nil && defined {
		err = command.ConfirmOrYes(cmd, "give --yes", "%s is defined here, and would go back to %s. Its present images stay.", b.Domain, b.Time.Format(time.RFC3339))
	}
	if err != nil {
		return err
	}
	bar := j.Progress(b.Domain + ": restoring " + filepath.Base(b.Dir))
	images, err := b.Restore(j.disks, archive.Restorer{
		Define: domain.WithImages, Progress: bar.Set,
		Open: func(image string) (archive.ImageReader, error) {
			open, err := host.OpenImages(ctx, restoreLimit, mirror.Image{Name: "disk", Path: image, Format: "qcow2"})
			if err != nil {
				return nil, err
			}
			return open[0], nil
		},
		Install: func(xml string, firmware wire.Firmware) error {
			ctx, cancel := context.WithTimeout(ctx, restoreLimit)
			defer cancel()
			return host.DefineRestored(ctx, xml, firmware)
		},
	})
	if bar.End(); err != nil {
		return fmt.Errorf("%s was not restored: %w", b.Domain, err)
	}
	_, _ = j.Client().DisksHere(ctx, b.Domain, &client.DisksRequest{KeepOlder: true}) // else hamgr protect asks whether it is to go back in time
	return j.Print(restoreResult{b.Domain, b.Dir, b.Time, images}, func(w io.Writer) {
		fmt.Fprintf(w, "%s is defined as of %s, with these images:\n", b.Domain, b.Time.Format(time.RFC3339))
		for _, target := range slices.Sorted(maps.Keys(images)) {
			fmt.Fprintf(w, "  %s  %s\n", target, images[target])
		}
		fmt.Fprintf(w, "Next: virsh start %[1]s, and hamgr protect %[1]s\n", shell.Arg(b.Domain))
	})
}

// toRestore is the backup in the directory, or the newest of those below it.
func (j *backupJob) toRestore() (archive.Backup, error) {
	b, err := archive.Open(j.dir)
	if errors.Is(err, fs.ErrNotExist) {
		b, err = archive.Last(j.dir, j.guest, false)
	}
	switch {
	case errors.Is(err, archive.ErrNone):
		return b, client.Failure(client.CodeNotFound, "name the directory that hamgr backup has written to", "there is %v", err)
	case err == nil && b.Domain != j.guest:
		return b, client.Failure(client.CodeConflict, "name that guest, or another backup", "%s is a backup of %s", b.Dir, b.Domain)
	}
	return b, err
}

// runsNowhere refuses a guest of which the cluster has a copy. A hamgr that does not answer refuses nothing.
func (j *backupJob) runsNowhere(ctx context.Context, b archive.Backup) error {
	guests, _ := client.Get[[]client.HostGuest](ctx, j.Client(), "/v1/guests")
	if s, err := j.Client().Status(ctx); err == nil {
		if p, err := s.Guest(b.Domain); err == nil {
			return client.Failure(client.CodeConflict, "shut it down, and run hamgr unprotect "+shell.Arg(b.Domain), "%s is protected: it is %s on %s", b.Domain, p.Phase, p.Primary)
		}
	}
	for _, g := range guests {
		if g.UUID == b.UUID && g.Running {
			return client.Failure(client.CodeConflict, "shut it down first", "%s runs on %s", g.Domain, g.Node)
		}
	}
	return nil
}
