package definition

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/storage/wire"
)

// nvramDir is libvirt's directory for UEFI variables.
const nvramDir = "/var/lib/libvirt/qemu/nvram"

// FromBackup describes a guest that is to be defined from a backup. All fields before KeepDir are untrusted.
type FromBackup struct {
	Name, UUID string
	XML        string
	Targets    []string // of the disks in the backup
	Firmware   wire.Firmware
	Autostart  *bool // nil leaves the setting as it is

	KeepDir string // receives a subdirectory with the guest's previous definition and TPM state
	MayRun  bool   // the guest may run until Install is called
}

// RestorePlan is a restore that has been validated but has not changed anything yet.
type RestorePlan struct {
	Replaces    bool // the guest is defined on this host
	ReplacesTPM bool
	// Reads lists publicly readable host files that the definition uses, and Privileges any other access to the host.
	// Neither includes what the guest's current definition has already.
	Reads, Privileges []string
	Warnings          []string

	from             FromBackup
	host             *virt.Host
	tree             guestxml.Tree // the new definition, still with the original disks
	current          string        // the current definition, if there is one
	nvramDir, tpmDir string
	variables        string // the file with the UEFI variables that Install has written

	places       map[string]image.Place        // by target; see TakePlaces
	replacements map[string]*image.Replacement // the places that Install uses
}

// PlanRestore checks that the guest can be defined on this host from a backup.
func PlanRestore(ctx context.Context, h *virt.Host, from FromBackup) (*RestorePlan, error) {
	return planRestore(ctx, h, from, func() (string, error) {
		return replaceable(ctx, h, from.Name, from.UUID, from.MayRun)
	})
}

// PreviewRestore is PlanRestore for a guest that still runs on another host, with the given definition. The result
// must not be installed.
func PreviewRestore(ctx context.Context, h *virt.Host, from FromBackup, current string) (*RestorePlan, error) {
	return planRestore(ctx, h, from, func() (string, error) { return current, nil })
}

func planRestore(
	ctx context.Context, h *virt.Host, from FromBackup, readCurrent func() (string, error),
) (*RestorePlan, error) {
	p := &RestorePlan{from: from, host: h, nvramDir: nvramDir, tpmDir: guestxml.TPMDir}
	var err error
	p.tree, err = readRestored(from)
	if err != nil {
		return nil, fmt.Errorf("the definition in the backup is invalid: %w", err)
	}
	p.current, err = readCurrent()
	if err != nil {
		return nil, err
	}

	var granted []guestxml.Access
	currentVariables := ""
	p.Replaces = p.current != ""
	if p.Replaces {
		current, err := guestxml.ReadTree(p.current)
		if err != nil {
			return nil, err
		}
		_ = image.ResolveTree(ctx, h, current) // See review.
		d, err := current.Domain()
		if err != nil {
			return nil, err
		}
		granted, currentVariables = current.HostAccess(), guestxml.VariablesFile(d)
		p.ReplacesTPM = guestxml.EmulatedTPM(d) != nil && from.Firmware.TPM != nil
	}
	if currentVariables != "" {
		p.nvramDir = filepath.Dir(currentVariables)
	}

	// The path in the backup is never used. Without a path, libvirt creates new variables in its own directory.
	p.tree.SetNVRAMPath(currentVariables)
	p.detachAbsent(ctx)
	for _, c := range h.FitTuning(ctx, p.tree) {
		p.warn("the guest's tuning is adapted (%s)", c.What)
	}
	return p, p.review(ctx, granted)
}

// Definition returns the new definition with the given images, by target.
func (p *RestorePlan) Definition(images map[string]string) (string, error) {
	return WithImages(p.tree.String(), images)
}

// Differences lists how the restored guest's hardware and settings differ from its current ones.
func (p *RestorePlan) Differences() []string {
	current, err := guestxml.ReadTree(p.current)
	if err != nil { // The guest is not defined.
		return nil
	}
	return differences(current, p.tree)
}

// readRestored parses the definition in a backup, and makes sure that libvirt will see the same guest in it.
func readRestored(from FromBackup) (guestxml.Tree, error) {
	t, err := virt.UserTree(from.XML)
	if err != nil {
		return t, err
	}

	for _, path := range []string{"name", "uuid", "os", "devices", "os/nvram"} {
		if len(t.FindElements(path)) > 1 {
			return t, fmt.Errorf("it contains more than one <%s>", filepath.Base(path))
		}
	}
	for tag, want := range map[string]string{"name": from.Name, "uuid": from.UUID} {
		if e := t.SelectElement(tag).NotNil(); len(e.Child) != 1 || e.Text() != want {
			return t, fmt.Errorf("its <%s> is not %q", tag, want)
		}
	}
	if virt.MarkOf(t) != nil {
		return t, errors.New("it describes a replica")
	}
	for _, target := range from.Targets {
		if count := len(disksAt(t, target)); count != 1 {
			return t, fmt.Errorf("it contains disk %s %d times", target, count)
		}
	}

	_, err = t.Domain()
	return t, err
}

// detachAbsent removes media and disks that are neither in the backup nor on this host, because libvirt would not
// start the guest with them. It warns about other missing files.
func (p *RestorePlan) detachAbsent(ctx context.Context) {
	for _, disk := range p.tree.Devices("disk") {
		target := virt.TargetDev(disk)
		if slices.Contains(p.from.Targets, target) {
			continue
		}
		path, err := image.Absent(ctx, p.host, disk)
		if err != nil {
			p.warn("%s stays attached, although its image could not be examined: %v", target, err)
		}
		if path == "" {
			continue
		}
		action := "the disk is detached"
		if image.IsRemovable(disk) {
			image.Eject(disk)
			action = "the drive is left empty"
		} else {
			disk.Remove()
		}
		p.warn("%s (%s) is neither in the backup nor on this host, so %s", target, path, action)
	}
	for _, name := range []string{"os/loader", "os/kernel", "os/initrd", "os/dtb", "devices/emulator"} {
		path := p.tree.FindElement(name).NotNil().Text()
		if _, err := os.Stat(path); path != "" && errors.Is(err, fs.ErrNotExist) {
			p.warn("the guest needs %s to start, which is neither in the backup nor on this host", path)
		}
	}
}

func (p *RestorePlan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}
