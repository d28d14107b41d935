package volume

import (
	"errors"
	"fmt"
	"os/exec"
)

// fsckCorrected is the exit status with which e2fsck reports that it has repaired the file system.
const fsckCorrected = 1

// Die makes the device fail all reads and writes. Unlike FailIO, this includes the journal, so ext4 turns read-only at
// its next commit. Heal is therefore not enough to repair the volume; call PowerOn.
func (v *Volume) Die() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.died = true
	return v.device.resize(blockSize)
}

// checkAfterDeath repairs the unmounted file system if its device had died. The caller holds v.mu.
func (v *Volume) checkAfterDeath() error {
	if !v.died {
		return nil
	}
	v.died = false

	out, err := exec.Command("e2fsck", "-fy", v.device.path).CombinedOutput()
	var exit *exec.ExitError
	if err == nil || errors.As(err, &exit) && exit.ExitCode() == fsckCorrected {
		return nil
	}
	return fmt.Errorf("check %s: %w: %s", v.device.path, err, out)
}
