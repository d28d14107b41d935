package command

import (
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// The exit codes that this package tests for, to recognize kinds of errors. The help text exitCodes lists all of them.
const (
	exitNotFound    = 3
	exitConflict    = 4
	exitUnreachable = 5
)

// exitCode returns the exit code for an error from the API, and 1 for any other value.
func exitCode(err error) int {
	if e, ok := errors.AsType[*apiv1.Error](err); ok {
		return e.ExitCode()
	}
	return 1
}

// exitStatus is an error that sets a specific exit code. If the embedded error is nil, nothing is printed.
type exitStatus struct {
	status int
	error
}

func (e *exitStatus) Error() string {
	if e.error == nil {
		return fmt.Sprint("exit status ", e.status)
	}
	return e.error.Error()
}

func hasCode(err error, code string) bool { return err != nil && apiv1.AsError(err).Code == code }
