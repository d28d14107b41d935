package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/jsonerror"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/shell"
)

// Fail reports an error, and returns its exit code. A command calls it for a step after which it continues. With
// -o json, standard output is left to the result, and the error is one line of JSON on standard error.
func (a *App) Fail(err error, command string) int { return a.report(err, command, false) }

// report is Fail. With asResult, the error is printed as JSON on standard output, and as text on standard error.
func (a *App) report(err error, command string, asResult bool) int {
	if exit, ok := errors.AsType[*ExitStatus](err); ok {
		if exit.Err != nil {
			a.report(exit.Err, command, asResult)
		}
		return exit.Status
	}
	e := a.describe(err, command)
	if asResult {
		_ = a.PrintJSON(jsonerror.Document{Error: e}, "  ") // The text below still reports it.
	} else if a.JSON() {
		_ = writeJSON(a.ErrOut, jsonerror.Document{Error: e}, "")
		return e.ExitCode()
	}
	fmt.Fprintln(a.ErrOut, a.ProgramName()+":", LocalizeTimes(e.Message))
	if e.Advice != "" {
		fmt.Fprintln(a.ErrOut, "  "+LocalizeTimes(e.Advice))
	}
	return e.ExitCode()
}

// describe converts any error to the form of the API's errors, whose code determines the exit code.
func (a *App) describe(err error, command string) apiv1.Error {
	err = a.explainNotRunning(a.ExplainNotFound(err))
	if errors.Is(err, context.Canceled) {
		return apiv1.Error{Code: apiv1.CodeFailed, Message: "interrupted"}
	}
	e := apiv1.Error{Code: apiv1.CodeFailed}
	if a.running == nil {
		e.Code = apiv1.CodeBadRequest
	}
	if coded, ok := errors.AsType[*apiv1.Error](err); ok {
		e = *coded
	}
	e.Message, e.Advice = a.WithProgramName(oneLine(err.Error())), a.WithProgramName(e.Advice)
	e.Detail = apiv1.DetailOf(err)
	if e.Advice == "" && a.running == nil {
		e.Advice = fmt.Sprintf("run '%s --help' for usage", command)
	}
	return e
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
