package preflight

import (
	"fmt"
	"os"
	"strings"
)

// MemoryInfo returns a value from /proc/meminfo, such as MemAvailable, in bytes.
func MemoryInfo(name string) (uint64, error) {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		var kib uint64
		n, _ := fmt.Sscanf(line, name+": %d kB", &kib)
		if n == 1 {
			return kib << 10, nil
		}
	}
	return 0, fmt.Errorf("/proc/meminfo has no %s", name)
}
