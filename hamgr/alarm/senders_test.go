package alarm

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inspector/strict"
)

func newWebhook(t *testing.T) (*strict.Receiver, config.Receiver) {
	r := strict.New("webhook")
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	return r, config.Receiver{Type: "webhook", URL: server.URL}
}

// runWith runs the alarms of h3, which is the leader, until the test ends.
func runWith(c *agreed, quorumLost string, receivers ...config.Receiver) *Alarms {
	a := New(config.Config{Node: "h3", Alarms: receivers}, member{c, "h3"}, func(string) bool { return true },
		slog.New(slog.DiscardHandler))
	a.tune, a.pollInterval, a.quorumAfter = hasty, time.Millisecond, 0
	a.QuorumLost = func() string { return quorumLost }
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { a.Run(ctx) })
	c.Cleanup(func() { cancel(); wg.Wait() })
	return a
}

// awaitNotices waits until a receiver has got n notices about a topic, and returns them.
func awaitNotices(t *testing.T, r *strict.Receiver, topic string, n int) (got []string) {
	t.Helper()
	check.Until(t, "the receiver has the notices about "+topic, func() bool {
		got = slices.DeleteFunc(words(r), func(notice string) bool { return !strings.Contains(notice, topic) })
		return len(got) >= n
	})
	return got
}

func TestNewReceiversLoseNoAlarm(t *testing.T) {
	c := newAgreed(t)
	c.protect("web2")
	kept, keptConfig := newWebhook(t)
	removed, removedConfig := newWebhook(t)
	added, addedConfig := newWebhook(t)
	renewed, renewedConfig := newWebhook(t)
	a := runWith(c, "", keptConfig, removedConfig, renewedConfig)

	// All receivers get the first alarm, which stays active.
	c.about("web1", core.Command{Kind: core.BackupFailed, Cause: "no space"})
	for _, r := range []*strict.Receiver{kept, removed, renewed} {
		awaitNotices(t, r, Backup, 1)
	}
	check.Until(t, "the deliveries are complete", func() bool {
		l := a.leader.Load()
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.memo(c.State()).Behind) == 0
	})
	// The second alarm is raised and resolved while two receivers are down.
	removed.SetAway(http.StatusServiceUnavailable)
	renewed.SetAway(http.StatusServiceUnavailable)
	c.about("web2", core.Command{Kind: core.BackupFailed, Cause: "no space"})
	awaitNotices(t, kept, Backup, 2)
	c.about("web2", core.Command{Kind: core.BackupSucceeded})
	awaitNotices(t, kept, Backup, 3)

	renewedConfig.TokenFile = file(t, "secret")
	a.SetReceivers([]config.Receiver{keptConfig, addedConfig, renewedConfig})
	awaitNotices(t, added, Backup, 3)
	removed.SetAway(0)
	renewed.SetAway(0)
	c.about("web1", core.Command{Kind: core.BackupSucceeded})

	want := awaitNotices(t, kept, Backup, 4)
	for name, r := range map[string]*strict.Receiver{"added": added, "renewed": renewed} {
		if got := awaitNotices(t, r, Backup, 4); len(got) != 4 || !slices.Equal(got, want) {
			t.Errorf("the %s receiver got %q, want %q", name, got, want)
		}
	}
	if got := awaitNotices(t, removed, Backup, 1); len(got) != 1 {
		t.Errorf("the removed receiver got %q", got)
	}
}

func TestNewReceiverGetsTheQuorumAlarm(t *testing.T) {
	c := newAgreed(t)
	c.lead("")
	a := runWith(c, "two managers are down")
	check.Until(t, "the alarm is raised", func() bool { return len(a.quorumAlarms()) > 0 })
	r, receiver := newWebhook(t)
	a.SetReceivers([]config.Receiver{receiver})
	awaitNotices(t, r, Quorum, 1)
}
