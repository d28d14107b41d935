package definition

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/hamgr/hamgr/hamgr/domain/image"
	"github.com/hamgr/hamgr/internal/durable"
)

// tpmJournal records that the TPM state is being replaced.
type tpmJournal struct {
	Replaced
	Installed []byte `json:"installed"` // the state from the backup
	Current   string `json:"current"`   // the definition before the restore
}

func (p *RestorePlan) replaceTPM(r Replaced) error {
	if r.TPMPath == "" {
		return nil
	}
	if err := os.MkdirAll(p.from.KeepDir, 0o700); err != nil {
		return err
	}
	if err := durable.ReplaceJSON(p.keepPath(".journal"), tpmJournal{r, p.from.Firmware.TPM, p.current}); err != nil {
		return err
	}
	return image.WriteTPMState(r.TPMPath, p.from.Firmware.TPM)
}

// undoTPM puts the previous TPM state back if a restore replaced it without replacing the definition. A state that
// has changed since then is left alone.
func (p *RestorePlan) undoTPM() error {
	var j tpmJournal
	err := durable.ReadJSON(p.keepPath(".journal"), &j)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", p.keepPath(".journal"), err)
	}
	state, err := image.ReadStateFile(j.TPMPath)
	if err != nil {
		return fmt.Errorf("read the TPM state: %w", err)
	}
	if j.Current == p.current && bytes.Equal(state, j.Installed) {
		if err := j.putBack(); err != nil {
			return fmt.Errorf("put back the TPM state from %s: %w", j.TPM, err)
		}
	}
	return os.Remove(p.keepPath(".journal"))
}

func (r Replaced) putBack() error {
	if r.TPM == "" {
		return os.Remove(r.TPMPath)
	}
	previous, err := os.ReadFile(r.TPM)
	if err != nil {
		return err
	}
	return image.WriteStateFile(r.TPMPath, previous)
}
