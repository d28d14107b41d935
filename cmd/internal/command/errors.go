package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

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

// seeEvents is the advice for failures whose cause is in the event log.
const seeEvents = "run hamgr events for details"

func seeExplain(guest string) string { return "run hamgr explain " + shell.Arg(guest) + " for details" }
