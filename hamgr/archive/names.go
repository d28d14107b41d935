package archive

import (
	"regexp"
	"strings"
	"time"
)

// maxNameLength leaves space for the timestamp and a disk's target in a file name.
const maxNameLength = 180

// backupName matches the directory name of a backup, and captures the part that comes from the guest's name.
var backupName = regexp.MustCompile(`(?s)^(.*)-\d{8}T\d{6}Z(\.\d+)?$`)

// safeName returns a guest's name in a form that can be part of a file name.
func safeName(domain string) string {
	name := strings.ToValidUTF8(domain[:min(len(domain), maxNameLength)], "")
	return strings.ReplaceAll(name, "/", "_")
}

// baseName returns the name for a backup that was taken at the given time.
func baseName(domain string, at time.Time) string {
	return safeName(domain) + "-" + at.UTC().Format("20060102T150405Z")
}
