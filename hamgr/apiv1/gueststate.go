package apiv1

import (
	"errors"

	"github.com/hamgr/hamgr/internal/shell"
)

// Wake returns the virsh command that makes a guest run, given its DomainInfo.State.
func Wake(guest, state string) string {
	do := "start"
	switch state {
	case "paused":
		do = "resume"
	case "suspended by the guest":
		do = "dompmwakeup"
	}
	return "virsh " + do + " " + shell.Arg(guest)
}

// IsCopy reports whether a host may still run a copy of a guest, given the results of Client.Domain. Any error other
// than ErrNoDomain counts as a copy.
func IsCopy(d DomainInfo, err error) bool {
	return !errors.Is(err, ErrNoDomain) && d.State != "shut off" && d.State != "crashed"
}
