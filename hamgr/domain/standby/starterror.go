package standby

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"libvirt.org/go/libvirt"
)

// explainStartError reduces libvirt's error about a domain that does not start to the reason, and adds a remedy.
func explainStartError(err error) error {
	cause, ok := errors.AsType[libvirt.Error](err)
	if !ok {
		return err
	}
	reason := extractReason(cause.Message)
	if reason == "" {
		return errors.New("QEMU exited there without an error message; see its log in /var/log/libvirt/qemu")
	}
	i := slices.IndexFunc(remedies, func(r remedy) bool { return strings.Contains(cause.Message, r.substring) })
	err = fmt.Errorf("libvirt or QEMU cannot start it there: %s; %s", reason, remedies[i].advice)
	if missingResource.MatchString(reason) && !strings.Contains(reason, hookFailure) {
		return missingError{err}
	}
	return err
}

// missingError is a start that has failed because the host lacks a bridge, network, file or device.
type missingError struct{ error }

// missingResource matches the reasons for a missingError. A socket that refuses connections lacks its server.
var missingResource = regexp.MustCompile(`No such (file|device)|Connection refused|does not exist|` +
	`(Network|Storage pool|Storage volume|[Dd]evice) not found|(network|pool) '.*' is not active|no bridge named`)

// hookFailure is in libvirt's message if a hook has failed. The rest of the message is the hook's own.
const hookFailure = "Hook script"

// messagePrefix matches what libvirt and QEMU put in front of the reason.
var messagePrefix = regexp.MustCompile(`^(internal error: )?` +
	`((process exited while connecting to monitor|QEMU unexpectedly closed the monitor[^:]*): )?` +
	`(\d{4}-\S+Z )?(qemu-system-\w+: )?`)

// extractReason returns libvirt's message as one line, without prefixes and QEMU's warnings.
func extractReason(message string) string {
	var lines []string
	for line := range strings.Lines(message) {
		line = strings.TrimSpace(messagePrefix.ReplaceAllString(line, ""))
		if line != "" && !strings.Contains(line, "warning: ") {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "; ")
}

// remedy is the advice for the messages that contain a substring.
type remedy struct{ substring, advice string }

const (
	portAdvice = "the guest's port is in use there: stop the program that uses it, " +
		"or give the guest another port (autoport='yes' for a display) and restart the guest"
	packageAdvice = "install the same QEMU packages on all hosts"
)

// remedies is searched in order. The last entry matches every message.
var remedies = []remedy{
	{"Cannot assign requested address", "the guest listens on an address that only its current host has: " +
		"use one that all hosts have, such as 0.0.0.0 or 127.0.0.1 (virsh edit), and restart the guest"},
	{"Address already in use", portAdvice},
	{"Failed to reserve port", portAdvice},
	{hookFailure, "a hook in /etc/libvirt/hooks there rejects the guest: " +
		"check libvirtd's log for the reason, and fix the hook"},
	{"Perhaps you want to install", packageAdvice},
	{"not a valid device model", packageAdvice},
	{"configuration does not support", packageAdvice},
	{"not supported by this QEMU", packageAdvice},
	{"Permission denied", "give QEMU's user the same permissions there as on the guest's host"},
	{"ffinity", "the guest is pinned to CPUs that only its current host has: " + // "affinity" or "Affinity"
		"remove <cputune> or the cpuset (virsh edit), and restart the guest"},
	{"", "set that up there as on the guest's host, or remove it from the guest's definition"},
}
