package qemuversion

import (
	"fmt"
	"os"
	"strings"
)

// Replaced reports whether the executable of a process has been replaced or removed since the process started. Unlike
// the version number, this also reveals a distribution's security updates. It fails if the process has exited.
func Replaced(pid int) (bool, error) {
	path, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return strings.HasSuffix(path, " (deleted)"), err
}
