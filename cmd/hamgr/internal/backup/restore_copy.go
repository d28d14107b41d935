package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/definition"
	"github.com/hamgr/hamgr/hamgr/domain/standby"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// This file has the steps of hamgr restore --name, which defines a copy beside the guest.

// maxCopyName leaves space for what libvirt appends to the name in its files.
const maxCopyName = 180

// checkCopyName finds the names that libvirt would reject only after the disks have been copied. An empty name must
// not turn the command into an ordinary restore.
func (j *backupJob) checkCopyName() error {
	switch name := j.copyName; {
	case name == j.guest:
		return apiv1.Failure(apiv1.CodeBadRequest, "omit --name to replace the guest", "the copy needs another name than %s", name)
	case name == "" || len(name) > maxCopyName || !utf8.ValidString(name) || strings.Contains(name, "/") ||
		strings.ContainsFunc(name, unicode.IsControl) || name == virt.RehearsalName:
		return apiv1.Failure(apiv1.CodeBadRequest, "use a name such as "+shell.Arg(j.guest+"-test"), "invalid --name %.40q", name)
	}
	return nil
}

// asCopy returns the copy that is restored in place of the guest. Its name must be free here and in the cluster.
func (j *backupJob) asCopy(ctx context.Context, guest definition.FromBackup, r *restoreResult) (definition.FromBackup, error) {
	taken := func(where string) error {
		return apiv1.Failure(apiv1.CodeConflict, "choose another name", "a guest named %s exists on %s", j.copyName, where)
	}
	if _, err := j.host.PersistentDefinition(ctx, j.copyName); err == nil {
		return guest, taken("this host")
	} else if !errors.Is(err, virt.ErrNoDomain) {
		return guest, err
	}
	status, guests, err := j.askCluster(ctx)
	if err != nil {
		r.Warnings = append(r.Warnings, "the cluster could not be asked whether another host has a guest of this name")
	}
	if p, err := status.Guest(j.copyName); err == nil { // Its host may be down.
		return guest, taken(p.Primary)
	}
	if i := slices.IndexFunc(guests, func(g apiv1.HostGuest) bool { return g.Domain == j.copyName }); i >= 0 {
		return guest, taken(guests[i].Node)
	}

	guest, removed, err := standby.RestoredCopy(guest, j.copyName)
	if len(removed) > 0 {
		r.Warnings = append(r.Warnings,
			fmt.Sprintf("the copy lacks what it would share with %s: %s", j.guest, strings.Join(removed, ", ")))
	}
	r.Domain, r.CopyOf = j.copyName, j.guest
	return guest, err
}

func (r restoreResult) describeCopy(w io.Writer) {
	r.describe(w)
	name, images := shell.Arg(r.Domain), ""
	for _, target := range slices.Sorted(maps.Keys(r.Images)) {
		images += " " + shell.Arg(r.Images[target])
	}
	fmt.Fprintf(w, "It has no network, because its disks contain the addresses and keys of %s.\n", r.CopyOf)
	fmt.Fprintf(w, "To delete it once it is shut down:\n  virsh undefine %s --nvram && rm%s\n", name, images)
	fmt.Fprintf(w, "Next: virsh start %s\n", name)
}
