package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/internal/wait"
)

const (
	// waitEach is for how long one request stays open until there is something new. The rules look at a thing for up to
	// apiv1.StuckAfter before they judge.
	waitEach = apiv1.StuckAfter + 5*time.Second
	// patience is for how long hamgr may not answer while somebody waits.
	patience = 5 * time.Second
)

// lookPause is between two questions that are answered at once. A test does not wait for as long.
var lookPause = 200 * time.Millisecond

// question is asked again until its answer is the last one. The node answers by the rules of package client. One of an older version
// refuses the request, and gives its status, which is judged here by the same rules.
type question[T apiv1.Stamped] struct {
	app   *App
	path  string
	query url.Values
	judge func(apiv1.Status) (T, error)

	known string        // the stamp of the last answer
	older bool          // the node knows no such question
	pause time.Duration // before the next one
}

// ask has an answer at once, or, with wait, when there is another than the last one.
func (q *question[T]) ask(ctx context.Context, wait time.Duration) (answer T, err error) {
	if !q.older {
		query := url.Values{}
		maps.Copy(query, q.query)
		if wait > 0 {
			query.Set("wait", wait.String())
			query.Set("since", q.known)
			var cancel func()
			ctx, cancel = context.WithTimeout(ctx, wait+patience) // the node's host may have died
			defer cancel()
		}
		err = q.app.Client().Do(ctx, http.MethodGet, q.path+"?"+query.Encode(), nil, &answer)
		e, _ := errors.AsType[*apiv1.Error](err)
		if e == nil || e.ExitCode() != 3 && e.Code != apiv1.CodeForbidden {
			return answer, err
		}
		q.older = true // or what it asks for is not there: the status says so, too
	}
	s, err := q.app.Client().Status(ctx)
	if err != nil {
		return answer, err
	}
	return q.judge(s)
}

// next is the first answer, and then each new one. hamgr may be restarted meanwhile, or have no room for those who wait. After ctx the
// answer means nothing.
func (q *question[T]) next(ctx context.Context) (answer T, err error) {
	var silent time.Time // since when it has not answered
	for {
		if err := wait.For(ctx, q.pause); err != nil {
			return answer, err
		}
		limit := waitEach
		if q.known == "" {
			limit = 0
		}
		answer, err = q.ask(ctx, limit)
		if q.known, q.pause = "", lookPause; err == nil && !q.older {
			q.known, q.pause = answer.Stamp(), 0
		}
		if silent.IsZero() {
			silent = time.Now()
		}
		if err == nil || exitCode(err) != 5 || time.Since(silent) > patience {
			return answer, err
		}
		q.pause = 5 * lookPause
	}
}

// guest asks what becomes of something that somebody has ordered for a guest.
func (a *App) guest(domain string) *question[apiv1.Guest] {
	return &question[apiv1.Guest]{app: a, path: protectionPath(domain), judge: func(s apiv1.Status) (apiv1.Guest, error) {
		p, err := s.Guest(domain)
		return apiv1.GuestOf(p), err
	}}
}

// errNotWell is the exit code alone: what is wrong was printed, where programs like Nagios read it.
var errNotWell = errors.New("the cluster is not healthy")

// settledAfter is for how long all has to look well. A test does not wait for as long.
var settledAfter = apiv1.SettledAfter

// health asks whether all is well, with one guest or with everything.
func (a *App) health(domain string) *question[apiv1.Health] {
	q := &question[apiv1.Health]{app: a, path: "/v1/health", judge: apiv1.WatchHealth(domain, settledAfter)}
	if domain != "" {
		q.query = url.Values{"domain": {domain}}
	}
	return q
}

// checkStatus says whether all is well. That nobody answers is an answer, too.
func (a *App) checkStatus(ctx context.Context, domain string) error {
	h, err := a.health(domain).ask(ctx, 0)
	if ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		h = apiv1.Health{Text: singleLine(a.explainNotFound(err).Error())}
	}
	answer := map[string]any{"ok": h.OK, "text": ours(h.Text)}
	if err := a.Print(answer, func(w io.Writer) { fmt.Fprintln(w, h.Text) }); err != nil {
		return err
	}
	if !h.OK {
		return errNotWell
	}
	return nil
}

// waitProtected waits until one guest is protected, or until all are and no host is away. It says what it waits for when
// that changes.
func (a *App) waitProtected(ctx context.Context, domain string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit+settledAfter)
	defer cancel()
	said := ""
	for q := a.health(domain); ; {
		h, err := q.next(ctx)
		switch text := strings.Join(h.Missing, "; "); {
		case errors.Is(ctx.Err(), context.Canceled):
			return ctx.Err()
		case ctx.Err() != nil:
			return apiv1.Failure(apiv1.CodeFailed, "run hamgr explain for each guest, and check hamgr node list",
				"timed out after %s: %s", limit, said)
		case err != nil:
			return err
		case h.Settled:
			return nil
		case text != "" && text != said:
			said = text
			fmt.Fprintln(a.ErrOut, ours(text))
		}
	}
}
