package alarm

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
)

func TestSenderWithholdsMisleadingNotices(t *testing.T) {
	down := Notice{Type: HostDown, Stage: Begins, Guest: "web1", Host: "h1"}.identified()
	recovered := Notice{Type: Solo, Stage: Ends, Guest: "web1", Host: "h1"}.identified()
	neighbor := Notice{Type: Solo, Stage: Begins, Guest: "web2", Host: "h1"}.identified()
	for name, c := range map[string]struct {
		receiver string
		notice   Notice
		lasting  []Notice
		want     bool
	}{
		"the host is down":             {"masakari", down, []Notice{down}, true},
		"the host is back":             {"masakari", down, nil, false},
		"the last guest has recovered": {"vitrage", recovered, nil, true},
		"another guest is affected":    {"vitrage", recovered, []Notice{neighbor}, false},
		"the format lacks the alarm":   {"masakari", neighbor, []Notice{neighbor}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSender(destination{Receiver: config.Receiver{Type: c.receiver}}, slog.New(slog.DiscardHandler))
			var sent atomic.Bool
			s.transport = func(context.Context, ...Notice) error { sent.Store(true); return nil }
			s.lasting = func() []Notice { return c.lasting }
			s.add(c.notice)
			go s.run(t.Context())
			time.Sleep(time.Minute)
			if left := len(s.queue.waiting()); sent.Load() != c.want || left > 0 {
				t.Errorf("%s: sent: %t with %d notices left, want %t with none", name, sent.Load(), left, c.want)
			}
		})
	}
}

func TestOnlyResolutionsAreRepeatedAfterTheirDelivery(t *testing.T) {
	for stage, want := range map[Stage]int32{Ends: 2, Message: 1} {
		synctest.Test(t, func(t *testing.T) {
			s := newSender(destination{Receiver: config.Receiver{Type: "alertmanager"}}, slog.New(slog.DiscardHandler))
			var sent, noted atomic.Int32
			s.transport = func(context.Context, ...Notice) error { sent.Add(1); return nil }
			s.delivered, s.repeatEvery = func() { noted.Add(1) }, time.Second
			s.add(Notice{Type: Solo, Stage: stage, Guest: "web1", Time: time.Now()}.identified())
			go s.run(t.Context())
			time.Sleep(1500 * time.Millisecond)
			if sent.Load() != want || noted.Load() != 1 {
				t.Errorf("%s: got %d requests and %d notes for the memo, want %d and 1", stage, sent.Load(), noted.Load(), want)
			}
		})
	}
}

// Only a repetition discards old resolutions, so any other sender would collect them forever.
func TestOnlyASenderThatRepeatsKeepsResolutions(t *testing.T) {
	for receiver, want := range map[string]int{"alertmanager": 1, "syslog": 0} {
		synctest.Test(t, func(t *testing.T) {
			s := newSender(destination{Receiver: config.Receiver{Type: receiver}}, slog.New(slog.DiscardHandler))
			s.transport = func(context.Context, ...Notice) error { return nil }
			s.add(Notice{Type: Solo, Stage: Ends, Guest: "web1", Time: time.Now()}.identified())
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if s.run(ctx); len(s.ended) != want {
				t.Errorf("%s: got %d stored resolutions, want %d", receiver, len(s.ended), want)
			}
		})
	}
}
