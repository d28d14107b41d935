package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

// The exit codes that this package tests for, to recognize kinds of errors. The help text exitCodes lists all of them.
const (
	exitNotFound    = 3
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

// fail prints an error on one line and its advice on the next, and returns the exit code.
func (a *App) fail(err error, command string) int {
	if exit, ok := errors.AsType[*exitStatus](err); ok {
		if exit.error != nil {
			a.fail(exit.error, command)
		}
		return exit.status
	}
	err = a.explainNotRunning(a.explainNotFound(err))
	e, isAPIError := errors.AsType[*apiv1.Error](err)
	if errors.Is(err, context.Canceled) {
		fmt.Fprintln(a.ErrOut, a.name()+": interrupted")
		return 1
	}
	fmt.Fprintln(a.ErrOut, a.name()+":", a.withProgramName(localizeTimes(oneLine(err.Error()))))
	switch {
	case isAPIError && e.Advice != "":
		fmt.Fprintln(a.ErrOut, "  "+a.withProgramName(localizeTimes(e.Advice)))
	case a.running == nil:
		fmt.Fprintf(a.ErrOut, "  run '%s --help' for usage\n", command)
	}
	switch {
	case isAPIError:
		return e.ExitCode()
	case a.running != nil:
		return 1
	}
	return 2
}

// oneLine joins the lines of an error with semicolons.
func oneLine(text string) string {
	lines := strings.FieldsFunc(text, func(c rune) bool { return c == '\n' })
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	return strings.Join(lines, "; ")
}

func hasCode(err error, code string) bool { return err != nil && apiv1.AsError(err).Code == code }

// seeEvents is the advice for failures whose cause is in the event log.
const seeEvents = "run hamgr events for details"

func seeExplain(guest string) string { return "run hamgr explain " + shell.Arg(guest) + " for details" }
