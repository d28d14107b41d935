package catalogue

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
)

// initialPIDNamespace is the kernel's first PID namespace (PROC_PID_INIT_INO). Containers run in other ones.
const initialPIDNamespace = "pid:[4026531836]"

// CheckHost returns an error that says why this host cannot inject the fault, or nil if it can.
func (f Fault) CheckHost(s Site) error {
	if f.Order != "" {
		return nil
	}
	pids, _ := os.Readlink("/proc/self/ns/pid") // If it is unknown, assume a container, which is the safe side.
	if !f.SupportsHost("container") && !f.SupportsHost("stock") && pids != initialPIDNamespace {
		return errors.New("this host is a container, and shares its kernel with others")
	}
	if f.Vars["at"] == "$second" && s.Second == "" {
		return errors.New("this host has no second address")
	}
	for _, program := range append([]string{"systemd-run"}, f.Needs...) {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("this host has no %s", program)
		}
	}
	_, err := f.withUplinks(s, hostDevices)
	return err
}
