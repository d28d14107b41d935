package command

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// syncTimeout is how long commands wait for an initial sync by default.
const syncTimeout = 10 * time.Minute

// syncFollower shows the progress of a guest's initial sync. If the sync fails and the cluster chooses another backup
// host, it follows the new sync. Otherwise it removes the protection, so that nothing is left half done.
type syncFollower struct {
	*App
	want  core.Protection // the protection at the start of the current sync
	limit time.Duration
	shown int // the last percentage that was printed as a line
}

// run waits until the guest is protected, and returns its protection.
func (f *syncFollower) run(ctx context.Context) (core.Protection, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, f.limit, apiv1.Failure(apiv1.CodeFailed,
		"the copy continues in the background; run hamgr status to follow it",
		"%s was not protected within %s", f.want.Domain, f.limit))
	defer cancel()
	f.showProgress(0)
	for q := f.watch(); ; {
		c, err := q.next(ctx)
		switch {
		case ctx.Err() != nil:
			f.endLine()
			cause := context.Cause(ctx)
			if errors.Is(cause, context.Canceled) {
				cause = apiv1.Failure(apiv1.CodeFailed, "to cancel it, run hamgr unprotect "+shell.Arg(f.want.Domain),
					"interrupted; the copy of %s continues in the background", f.want.Domain)
			}
			return f.want, cause
		case err != nil:
			f.endLine()
			return f.want, f.explainRemoval(ctx, err)
		case c.State == apiv1.Copying:
			f.showProgress(c.Percent)
			continue
		}
		f.endLine()
		switch c.State {
		case apiv1.CopyNext:
			fmt.Fprintf(f.ErrOut, "%s: the copy to %s failed: %s\n",
				f.want.Domain, f.want.Backup, localizeTimes(c.Cause))
			f.want, f.shown = c.Guest.Protection, 0
			f.showProgress(0)
			q = f.watch()
		case apiv1.CopyLost:
			return f.want, apiv1.Failure(apiv1.CodeFailed, seeEvents,
				"%s was lost before it was protected: %s", f.want.Domain, c.Cause)
		case apiv1.CopyFailed:
			return f.want, f.rollBack(ctx, c.Cause)
		default:
			return c.Guest.Protection, nil
		}
	}
}

// watch returns a watcher for the sync of f.want.
func (f *syncFollower) watch() *watcher[apiv1.FirstCopy] {
	watch := apiv1.WatchFirstCopy(f.want)
	return &watcher[apiv1.FirstCopy]{
		app: f.App, path: protectionPath(f.want.Domain) + "/copy",
		query: url.Values{"generation": {strconv.FormatUint(f.want.Generation, 10)}, "backup": {f.want.Backup}},
		fromStatus: func(s apiv1.Status) (apiv1.FirstCopy, error) {
			p, err := s.Guest(f.want.Domain)
			return watch(p), err
		},
	}
}

// rollBack removes the protection after a failed sync, and returns the error for the user.
func (f *syncFollower) rollBack(ctx context.Context, cause string) error {
	advice := "the guest is still running, unprotected"
	if f.want.WasOff { // the protection existed before this command, so it stays
		advice = "the guest is still running, and hamgr will retry; " + seeExplain(f.want.Domain)
	} else if err := f.deleteProtection(ctx, f.want.Domain); err != nil && exitCode(err) != exitNotFound {
		advice = fmt.Sprintf("cleanup failed too (%v); run hamgr unprotect %s to finish it",
			err, shell.Arg(f.want.Domain))
	}
	return apiv1.Failure(apiv1.CodeRefused, advice,
		"cannot replicate %s to %s: %s", f.want.Domain, f.want.Backup, cause)
}

// explainRemoval replaces a "not found" error with the reason why the protection was removed during the sync.
func (f *syncFollower) explainRemoval(ctx context.Context, err error) error {
	if exitCode(err) != exitNotFound {
		return err
	}
	events, _ := f.Client().Events(ctx, 0, 0)
	for _, e := range slices.Backward(events) {
		if e.Kind == core.Unprotect && e.Domain == f.want.Domain {
			return apiv1.Failure(apiv1.CodeFailed, seeEvents,
				"protection of %s was removed before the first checkpoint: %s", e.Domain, e.Cause)
		}
	}
	return err
}

// showProgress overwrites the current line on a terminal, and otherwise prints a line for each apiv1.SyncStep percent.
func (f *syncFollower) showProgress(percent int) {
	text := fmt.Sprintf("%s: copying %s from %s to %s", f.want.Domain, f.want.Mode.Copies(), f.want.Primary,
		f.want.Backup)
	switch {
	case canRedraw(f.ErrOut):
		overwriteLine(f.ErrOut, fmt.Sprintf("%s, %d%%  ", text, percent))
	case percent == 0 && f.shown == 0:
		fmt.Fprintln(f.ErrOut, text)
		f.shown = 1
	case percent >= f.shown+apiv1.SyncStep-1:
		f.shown = percent
		fmt.Fprintf(f.ErrOut, "%s, %d%%\n", text, percent)
	}
}

func (f *syncFollower) endLine() {
	if canRedraw(f.ErrOut) {
		fmt.Fprintln(f.ErrOut)
	}
}
