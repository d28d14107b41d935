package command

import "context"

// WarnIfDown warns if a guest is down, or of all guests that are if guest is empty, for commands whose own output would
// not show it. It ignores errors, because the command's own request reports them.
func (a *App) WarnIfDown(ctx context.Context, guest string) {
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	if s, _ := a.Status(ctx); s.Outage(guest) != "" {
		a.Warnf("%s", s.Outage(guest))
	}
}
