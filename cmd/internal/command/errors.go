package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

// Fail prints an error on one line and its advice on the next, and returns the exit code.
func (a *App) Fail(err error, command string) int {
	if exit, ok := errors.AsType[*ExitStatus](err); ok {
		if exit.Err != nil {
			a.Fail(exit.Err, command)
		}
		return exit.Status
	}
	err = a.explainNotRunning(a.ExplainNotFound(err))
	e, isAPIError := errors.AsType[*apiv1.Error](err)
	if errors.Is(err, context.Canceled) {
		fmt.Fprintln(a.ErrOut, a.ProgramName()+": interrupted")
		return 1
	}
	fmt.Fprintln(a.ErrOut, a.ProgramName()+":", a.WithProgramName(LocalizeTimes(oneLine(err.Error()))))
	switch {
	case isAPIError && e.Advice != "":
		fmt.Fprintln(a.ErrOut, "  "+a.WithProgramName(LocalizeTimes(e.Advice)))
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

// SeeEvents is the advice for failures whose cause is in the event log.
const SeeEvents = "run hamgr events for details"

// SeeExplain returns the advice for an error that hamgr explain can clarify.
func SeeExplain(guest string) string { return "run hamgr explain " + shell.Arg(guest) + " for details" }
