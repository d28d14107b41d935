package status

import (
	"context"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// The exit codes of a Nagios plugin.
const (
	nagiosOK = iota
	nagiosWarning
	nagiosCritical
	nagiosUnknown
)

var nagiosStates = [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}

// checkForNagios implements hamgr status --nagios.
func (a *app) checkForNagios(ctx context.Context, domain string) error {
	code, text, err := a.nagiosResult(ctx, domain)
	if err != nil {
		code, text = nagiosUnknown, a.ExplainNotFound(err).Error()
	}
	state, text := nagiosStates[code], command.SingleLine(text)
	answer := map[string]any{"ok": code == nagiosOK, "state": state, "text": command.LocalizeTimes(text)}
	// Nagios would read the text after a bar as performance data.
	if err := a.Printf(answer, "%s: %s\n", state, strings.ReplaceAll(text, "|", "/")); err != nil {
		return &command.ExitStatus{Status: nagiosUnknown, Err: err}
	}
	if code == nagiosOK {
		return nil
	}
	return &command.ExitStatus{Status: code}
}

// nagiosResult evaluates the status here, because an older node's health check does not say which guests are down.
func (a *app) nagiosResult(ctx context.Context, domain string) (code int, text string, _ error) {
	s, err := a.Client().Status(ctx)
	if err != nil {
		return 0, "", err
	}
	h, err := s.Health(domain)
	down := s.Outages(domain)
	switch {
	case slices.ContainsFunc(s.Protections, func(p apiv1.ProtectionStatus) bool { return down[p.Domain].Certain }):
		code = nagiosCritical
	case len(down) > 0, s.Leader == "", s.Stale != nil, s.Known() != nil:
		code = nagiosUnknown
	case !h.OK:
		code = nagiosWarning
	}
	return code, h.Text, err
}
