package status

import (
	"context"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/safetext"
)

// The exit codes of a Nagios plugin.
const (
	nagiosOK = iota
	nagiosWarning
	nagiosCritical
	nagiosUnknown
)

// The limits of the output, in bytes. Nagios shows the first line in its lists and notifications. NRPE passes 1,024
// bytes, which include a terminating zero.
const (
	nagiosFirstLine = 200
	nagiosTotal     = 1023
)

var nagiosStates = [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}

// checkForNagios implements hamgr status --nagios.
func (a *app) checkForNagios(ctx context.Context, domain string) error {
	code, h, err := a.nagiosResult(ctx, domain)
	if err != nil {
		code, h.Text = nagiosUnknown, a.ExplainNotFound(err).Error()
	}
	state, text := nagiosStates[code], command.LocalizeTimes(command.SingleLine(h.Text))
	answer := map[string]any{"ok": code == nagiosOK, "state": state, "text": text}
	// Nagios would read the text after a bar as performance data.
	line := state + ": " + strings.ReplaceAll(a.WithProgramName(text), "|", "/")
	if err := a.Printf(answer, "%s\n", shortenForNagios(line, len(h.Problems))); err != nil {
		return &command.ExitStatus{Status: nagiosUnknown, Err: err}
	}
	if code == nagiosOK {
		return nil
	}
	return &command.ExitStatus{Status: code}
}

// shortenForNagios keeps the first clauses of a long line, which count the guests that are down, and adds the number
// of problems. As much of the rest as fits follows on a second line.
func shortenForNagios(line string, problems int) string {
	if len(line) <= nagiosFirstLine {
		return line
	}
	total := ""
	if problems > 0 {
		total = " (" + command.Plural(problems, "problem") + " in total)"
	}
	first, rest := safetext.Line(line, nagiosFirstLine-len(total)), line
	if end := strings.LastIndex(first, "; "); end > 0 {
		first, rest = line[:end], line[end+len("; "):]
	}
	first += total + "\n"
	return first + safetext.Line(rest, nagiosTotal-len(first)-len("\n"))
}

// nagiosResult evaluates the status, which also says which guests are down, and whether the node can know that.
func (a *app) nagiosResult(ctx context.Context, domain string) (code int, h apiv1.Health, _ error) {
	s, err := a.Status(ctx)
	if err != nil {
		return 0, h, err
	}
	h, err = s.Health(domain)
	isDown := func(p apiv1.ProtectionStatus) bool {
		return (domain == "" || p.Domain == domain) && p.Verdict.Condition == apiv1.GuestDown
	}
	switch {
	case slices.ContainsFunc(s.Protections, isDown):
		code = nagiosCritical
	case s.Outage(domain) != "", s.Leader == "", s.Stale != nil, s.Known() != nil:
		code = nagiosUnknown
	case !h.OK:
		code = nagiosWarning
	}
	return code, h, err
}
