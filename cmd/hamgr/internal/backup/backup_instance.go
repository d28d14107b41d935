package backup

import (
	"regexp"
	"strconv"
)

var escapedByte = regexp.MustCompile(`\\x[0-9a-f]{2}`)

// unescapeInstance decodes the instance name of a systemd unit. Unlike systemd's %I, it leaves dashes as they are.
func unescapeInstance(name string) string {
	return escapedByte.ReplaceAllStringFunc(name, func(sequence string) string {
		value, _ := strconv.ParseUint(sequence[2:], 16, 8) // the pattern admits only valid numbers
		return string([]byte{byte(value)})
	})
}
