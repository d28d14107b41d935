package annex

import "fmt"

// Each machine's number is the last byte of its address in 10.7.0.0/24.
const (
	network      = 7
	masters      = 2
	backups      = 3
	clientNumber = 4
	echoPort     = 7100 // TCP port of the backup
)

func address(host, port int) string { return fmt.Sprintf("10.%d.0.%d:%d", network, host, port) }

func portOf(f Function, p Protection) int { return 7000 + 10*int(f) + int(p) }
