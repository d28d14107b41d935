package command

import (
	"errors"
	"fmt"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// The exit codes that commands test for, to recognize kinds of errors. The help text exitCodes lists all of them.
const (
	ExitNotFound    = 3
	ExitConflict    = 4
	ExitUnreachable = 5
)

// ExitCode returns the exit code for an error from the API, and 1 for any other value.
func ExitCode(err error) int {
	if e, ok := errors.AsType[*apiv1.Error](err); ok {
		return e.ExitCode()
	}
	return 1
}

// ExitStatus is an error that sets a specific exit code. If Err is nil, nothing is printed.
type ExitStatus struct {
	Status int
	Err    error
}

func (e *ExitStatus) Error() string {
	if e.Err == nil {
		return fmt.Sprint("exit status ", e.Status)
	}
	return e.Err.Error()
}

// HasCode reports whether err has the given error code of the API.
func HasCode(err error, code string) bool { return err != nil && apiv1.AsError(err).Code == code }
