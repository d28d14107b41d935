package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/storageid"
)

// PrepareStart makes the definition of a guest that is off use its newest images. If it had to change the definition,
// it returns the problem that it has corrected. After an error, starting the guest could roll it back.
func PrepareStart(
	ctx context.Context, h *virt.Host, name string, last LastRun, thisHost string,
) (corrected string, err error) {
	report, err := CheckNewest(ctx, h, name, last, thisHost, false)
	if err != nil && !errors.Is(err, ErrNotRecorded) {
		return "", fmt.Errorf("check whether %s has its newest disks: %w", name, err)
	}
	return correctDefinition(ctx, h, report)
}

// correctDefinition is PrepareStart for a guest whose disks have been checked.
func correctDefinition(ctx context.Context, h *virt.Host, report apiv1.GuestDisks) (corrected string, err error) {
	if report.Running {
		return "", nil
	}

	record, err := loadRecord(recordPath(h, report.Domain))
	if err != nil {
		return "", err
	}
	if err := checkCorrectable(record, report); err != nil {
		return "", err
	}
	if err := checkNoNamesake(comparison{record: record, diskDir: h.Images.Own}, report.Domain); err != nil {
		return "", err
	}
	if report.Problem() == "" {
		return "", nil
	}
	if err := UseNewest(ctx, h, report); err != nil {
		return "", fmt.Errorf("%s, and that cannot be corrected: %w", report.Problem(), err)
	}
	return report.Problem(), nil
}

// checkNoNamesake returns an error if the path of a newest image leads to an older file on other storage, or to an
// unrecognized one below an empty mount point. A missing image passes, because a hook of libvirt may mount it.
func checkNoNamesake(c comparison, name string) error {
	for path := range c.record.Identities {
		switch _, answer := c.examine(path); {
		case errors.Is(answer.Err, errOlderNamesake):
			return fmt.Errorf("%w; mount the right storage, or run hamgr disks %s --keep-older",
				answer.Err, shell.Arg(name))
		case errors.Is(answer.Err, errShorter):
			return fmt.Errorf("%w; copy it again, or run hamgr disks %s --use-newest if it is complete",
				answer.Err, shell.Arg(name))
		case errors.Is(answer.Err, storageid.ErrUnmounted):
			return fmt.Errorf("%w; mount it, or run hamgr disks %s with --use-newest if that image is a current copy, "+
				"or with --keep-older if it is an older one", answer.Err, shell.Arg(name))
		}
	}
	return nil
}

// checkCorrectable returns an error if only the user can tell which images the guest should start from.
func checkCorrectable(record diskRecord, report apiv1.GuestDisks) error {
	name := shell.Arg(report.Domain)
	for _, d := range report.Disks {
		switch {
		case d.Defined == "":
		case d.Uncertain != "":
			one := report
			one.Disks = []apiv1.DiskFile{d}
			return fmt.Errorf("%s; %s", one.Problem(), report.Advice())
		case d.Gone || d.Error != "":
			return fmt.Errorf("%s, which is not available (%s); make it available, or run hamgr disks %s --keep-older",
				report.Problem(), cmp.Or(d.Error, "it no longer exists"), name)
		case record.mayHaveMissed(d.Defined):
			return fmt.Errorf("an earlier hamgr did not record whether %s last ran from %s or from %s; "+
				"run hamgr disks %s with --use-newest for the first, or with --keep-older for the second",
				report.Domain, d.Newest, d.Defined, name)
		}
	}
	return nil
}
