package definition

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"libvirt.org/go/libvirt"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/internal/durable"
	"github.com/hamgr/hamgr/internal/safepath"
)

// A restore takes effect when libvirt accepts the new definition. The images and the UEFI variables are new files, so
// nothing refers to them before that. Only the TPM state has a fixed path. It is copied first and put back if the
// definition fails. A journal lets the next restore put it back if this process is killed in between.
// restorereplace.go has the further steps of a rollback, whose images take the names of the previous ones.

// ErrOutcomeUnknown means that libvirt may have accepted the new definition, so the new images must be kept.
var ErrOutcomeUnknown = errors.New("libvirt did not confirm the new definition")

// Replaced says where the guest's previous state is after a restore.
type Replaced struct {
	Definition string `json:"definition,omitempty"` // a copy, which refers to the previous images and UEFI variables
	TPM        string `json:"tpm,omitempty"`        // a copy
	TPMPath    string `json:"tpm_path,omitempty"`   // where the copy belongs

	Images map[string]string `json:"images,omitempty"` // the previous images that have got dated names, by target
}

func (p *RestorePlan) keepPath(suffix string) string {
	return filepath.Join(p.from.KeepDir, "."+filepath.Base(p.from.UUID)+suffix)
}

// ImageOwner returns the user who has to own the restored images.
func (p *RestorePlan) ImageOwner(ctx context.Context) (asuser.User, error) {
	d, err := p.tree.Domain()
	if err != nil {
		return asuser.Self, err
	}
	owner, _, err := p.host.QEMUUser(ctx, d)
	return owner, err
}

var titleLine = regexp.MustCompile(`(?m)^  <title>.*</title>\n`)

// Install defines the guest with the given images, by target. After an error the guest is unchanged, unless the error
// is ErrOutcomeUnknown. Install is not interrupted by ctx, as it takes only a moment.
func (p *RestorePlan) Install(ctx context.Context, images map[string]string) (r Replaced, err error) {
	ctx = context.WithoutCancel(ctx)
	current, err := replaceable(ctx, p.host, p.from.Name, p.from.UUID, false)
	if err != nil {
		return r, err
	}
	// After hamgr unprotect, the daemon removes a definition that the guest has left behind here, or the warning in its
	// title.
	if current != "" && titleLine.ReplaceAllString(current, "") != titleLine.ReplaceAllString(p.current, "") {
		return r, errors.New("the guest's definition was changed while its disks were being restored")
	}
	p.current = current
	if err := p.undoTPM(); err != nil {
		return r, fmt.Errorf("undo an interrupted restore: %w", err)
	}

	if err := p.planReplacements(ctx, images); err != nil {
		return r, err
	}

	files := maps.Clone(images)
	defer func() {
		if err != nil && !errors.Is(err, ErrOutcomeUnknown) {
			err = errors.Join(err, p.rollBack(ctx, r, files[image.NVRAMTarget]))
			r = Replaced{}
		}
	}()
	if p.from.Firmware.Variables != nil && p.tree.FindElement("os/nvram") != nil {
		files[image.NVRAMTarget], err = p.writeVariables()
		if err != nil {
			return r, fmt.Errorf("write the UEFI variables: %w", err)
		}
	}
	p.variables = files[image.NVRAMTarget]

	text, err := p.Definition(files)
	if err == nil {
		text, err = p.withPlaces(text)
	}
	if err != nil {
		return r, err
	}
	d, err := guestxml.Parse(text)
	if err != nil {
		return r, err
	}
	if err := p.host.ChownToQEMU(ctx, d, slices.Collect(maps.Values(files))); err != nil {
		return r, err
	}

	if p.from.Firmware.TPM != nil {
		r.TPMPath = guestxml.TPMFile(p.tpmDir, d)
	}
	if err := p.keep(ctx, &r); err != nil {
		return r, fmt.Errorf("save the guest's current state: %w", err)
	}
	if err := p.replaceTPM(r); err != nil {
		return r, fmt.Errorf("write the TPM state: %w", err)
	}
	if err := p.replaceImages(ctx, &r); err != nil {
		return r, err
	}

	if err := p.define(ctx, text); err != nil {
		return r, err
	}
	p.finish(ctx)
	return r, nil
}

// Undo returns the guest to its state before Install, which has returned r. The guest must be off, and must not have
// run in between. The new images are not deleted, and have the names again that Install was given.
func (p *RestorePlan) Undo(ctx context.Context, r Replaced) error {
	ctx = context.WithoutCancel(ctx)
	if _, err := replaceable(ctx, p.host, p.from.Name, p.from.UUID, false); err != nil {
		return err
	}
	if r.TPMPath != "" {
		if err := r.putBack(); err != nil {
			return fmt.Errorf("put back the TPM state from %s: %w", r.TPM, err)
		}
	}
	if err := p.host.Define(ctx, p.current); err != nil {
		return err
	}
	return p.rollBack(ctx, r, p.variables)
}

// writeVariables stores the UEFI variables in a new file, and returns its path.
func (p *RestorePlan) writeVariables() (string, error) {
	if err := safepath.MkdirAll(p.nvramDir, 0o711); err != nil {
		return "", err
	}
	extension := ".fd"
	if p.tree.FindElement("os/nvram").SelectAttrValue("format", "") == "qcow2" {
		extension = ".qcow2"
	}
	name := fmt.Sprint(p.fileName(), "_VARS-", rand.Uint32(), extension)
	f, err := safepath.OpenFile(filepath.Join(p.nvramDir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", err
	}
	_, err = f.Write(p.from.Firmware.Variables)
	return f.Name(), errors.Join(err, f.Sync(), f.Close(), durable.SyncDir(p.nvramDir))
}

// fileName returns the guest's name in a form that can start a file name.
func (p *RestorePlan) fileName() string {
	const maxLength = 180
	name := strings.ToValidUTF8(p.from.Name[:min(len(p.from.Name), maxLength)], "")
	return strings.ReplaceAll(name, "/", "_")
}

// keep copies the current definition and the TPM state at r.TPMPath into a new directory.
func (p *RestorePlan) keep(ctx context.Context, r *Replaced) error {
	tpm, err := image.ReadStateFile(r.TPMPath)
	if err != nil || p.current == "" && tpm == nil {
		return err
	}
	if err := os.MkdirAll(p.from.KeepDir, 0o700); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(p.from.KeepDir, p.fileName()+time.Now().UTC().Format("-20060102T150405Z-"))
	if err != nil {
		return err
	}
	if p.current != "" {
		r.Definition = filepath.Join(dir, "domain.xml")
		previous, err := p.previousDefinition(ctx)
		if err == nil {
			err = durable.Replace(r.Definition, []byte(previous))
		}
		if err != nil {
			return err
		}
	}
	if tpm != nil {
		r.TPM = filepath.Join(dir, "tpm")
		if err := durable.Replace(r.TPM, tpm); err != nil {
			return err
		}
	}
	return durable.SyncDir(p.from.KeepDir)
}

// rollBack undoes a failed Install. The copies are deleted only when the TPM state and the images are back.
func (p *RestorePlan) rollBack(ctx context.Context, r Replaced, variables string) error {
	if err := errors.Join(p.undoTPM(), p.putImagesBack(ctx)); err != nil {
		return err
	}
	if r.Images != nil {
		_ = os.Remove(r.imagesRecord())
	}
	_ = os.Remove(variables) // Nothing refers to this file or to the copies.
	for _, path := range []string{r.TPM, r.Definition} {
		if path != "" {
			_ = os.Remove(path)
			_ = os.Remove(filepath.Dir(path))
		}
	}
	return nil
}

// define replaces the definition. After an error it asks libvirt whether the old definition is still in effect.
func (p *RestorePlan) define(ctx context.Context, text string) error {
	err := p.host.WithConnection(ctx, "define "+p.from.Name, func(c *libvirt.Connect) error {
		return virt.DefineXML(c, text)
	})
	if err == nil {
		return nil
	}
	current, unknown := replaceable(ctx, p.host, p.from.Name, p.from.UUID, false)
	if unknown != nil || current != p.current || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %w", ErrOutcomeUnknown, err)
	}
	return err
}

// finish does what remains once the guest is defined. Failures are only warnings by then.
func (p *RestorePlan) finish(ctx context.Context) {
	if err := os.Remove(p.keepPath(".journal")); err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.warn("%v", err)
	}
	if p.from.Autostart == nil {
		return
	}
	if err := p.host.SetAutostart(ctx, p.from.Name, *p.from.Autostart); err != nil {
		p.warn("the autostart setting was not restored: %v", err)
	}
}
