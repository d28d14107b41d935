package load

import (
	"cmp"
	"errors"
	"fmt"
	"os"
)

// LimitBuffers sets the largest TCP buffers of new connections in the calling thread's network namespace. Zero selects
// the defaults of Linux 6.12.
func LimitBuffers(bytes int) error {
	return errors.Join(
		os.WriteFile("/proc/sys/net/ipv4/tcp_wmem", fmt.Append(nil, 4096, 16384, cmp.Or(bytes, 4<<20)), 0),
		os.WriteFile("/proc/sys/net/ipv4/tcp_rmem", fmt.Append(nil, 4096, 131072, cmp.Or(bytes, 6<<20)), 0))
}
