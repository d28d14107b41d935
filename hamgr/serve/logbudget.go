package serve

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// A guest can cause log lines in a loop, and journald then drops the lines of the whole daemon. So the lines about each
// guest have a budget: a burst, and then one in each interval. Those within the modest budget are always written. The
// others count against the guest's budget and the host's, which stays well below journald's default limit.
const (
	modestLogBurst, modestLogInterval = 50, 10 * time.Second
	guestLogBurst, guestLogInterval   = 500, time.Second
	hostLogBurst, hostLogInterval     = 3000, 20 * time.Millisecond

	// maxLogAccounts is the number of names from which all accounts start again, so that deleted guests are forgotten.
	maxLogAccounts = 1 << 14

	// eventMessage is the message of the cluster's events. They are an audit trail, and are never left out.
	eventMessage = "event"
)

// logBudget holds the accounts of all guests.
type logBudget struct {
	host *rate.Limiter

	mu     sync.Mutex // guards guests and their accounts
	guests map[string]*logAccount
}

type logAccount struct {
	modest, limit *rate.Limiter
	omitted       int // lines since the last one that was written
}

// admit reports whether a line about a guest may be written, and how many were omitted before it.
func (b *logBudget) admit(guest string, now time.Time) (omitted int, ok bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.guests[guest]
	if a == nil {
		if len(b.guests) >= maxLogAccounts {
			clear(b.guests)
		}
		a = &logAccount{
			modest: rate.NewLimiter(rate.Every(modestLogInterval), modestLogBurst),
			limit:  rate.NewLimiter(rate.Every(guestLogInterval), guestLogBurst),
		}
		b.guests[guest] = a
	}

	if a.modest.AllowN(now, 1) || a.limit.AllowN(now, 1) && b.host.AllowN(now, 1) {
		omitted, a.omitted = a.omitted, 0
		return omitted, true
	}
	a.omitted++
	return 0, false
}

// budgetHandler omits the lines about a guest that exceed its budget, except for events and debug output.
type budgetHandler struct {
	slog.Handler
	budget *logBudget
	guest  string // that the logger's own attributes name, if any
}

func withLogBudget(h slog.Handler) slog.Handler {
	host := rate.NewLimiter(rate.Every(hostLogInterval), hostLogBurst)
	return budgetHandler{Handler: h, budget: &logBudget{host: host, guests: map[string]*logAccount{}}}
}

// note takes the guest's name from an attribute. It returns true, so that slog.Record.Attrs continues.
func (h *budgetHandler) note(a slog.Attr) bool {
	if a.Key == "domain" || a.Key == "guest" {
		h.guest = a.Value.String()
	}
	return true
}

// WithAttrs implements slog.Handler.
func (h budgetHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		h.note(a)
	}
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

// Handle implements slog.Handler.
func (h budgetHandler) Handle(ctx context.Context, r slog.Record) error {
	r.Attrs(h.note)
	if h.guest != "" && r.Level >= slog.LevelInfo && r.Message != eventMessage {
		omitted, ok := h.budget.admit(h.guest, r.Time)
		if !ok {
			return nil
		}
		if omitted > 0 {
			r = r.Clone()
			r.AddAttrs(slog.Int("lines_over_budget", omitted))
		}
	}
	return h.Handler.Handle(ctx, r)
}
