package alarm

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/core"
)

func TestChatSummaryOfAFailedRackHasEveryLine(t *testing.T) {
	var list []Notice
	for i := range 16 * 20 {
		host := fmt.Sprintf("kvm-rack-%02d", i/20)
		list = append(list, Notice{
			Type: HostDown, Stage: Begins, Host: host, Guest: fmt.Sprintf("prod-postgres-%04d", i),
			Cause: "no heartbeat from " + host + " for 141ms; suspected by 2 of 3 managers",
		}.identified())
	}
	list = append(list, Notice{Type: Lost, Stage: Begins, Guest: "db"}.identified(),
		Notice{Type: Service, Stage: Ends, Guest: "web"}.identified())

	text := chatText(summarize(list), destination{Cluster: "site"}, slackEscapes)
	for _, want := range []string{"on kvm-rack-15: prod-", Lost + ": db", Service + " is over: web"} {
		if !strings.Contains(text, want) {
			t.Errorf("the message lacks %q:\n%s", want, text)
		}
	}
	if n := utf8.RuneCountInString(text); n > maxChatMessage {
		t.Errorf("got %d characters, want at most %d", n, maxChatMessage)
	}
}

// A receiver that was unreachable gets both ends of an alarm in one summary.
func TestHeadlineIsNotAboutAnAlarmThatIsOver(t *testing.T) {
	down := Notice{Type: HostDown, Stage: Begins, Host: "h1", Guest: "db"}.identified()
	solo := Notice{Type: Solo, Stage: Begins, Guest: "db"}.identified()
	over := func(n Notice) Notice { n.Stage = Ends; return n }
	for want, list := range map[string][]Notice{
		"begins MAJOR hamgr.protection.solo (":          {down, solo, over(down)},
		"ends CRITICAL compute.host.down is over on h1": {down, solo, over(down), over(solo)},
		"begins CRITICAL compute.host.down on h1":       {down, solo, over(down), down},
	} {
		n := summarize(list)
		if got := fmt.Sprintf("%s %s %s", n.Stage, n.Severity, n.text()); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFailedMessageDoesNotLoseAllOfItsAlarms(t *testing.T) {
	isBad := func(n Notice) bool { return n.Guest == "g07" }
	for name, c := range map[string]struct {
		fails func(list []Notice, elapsed time.Duration) error
		want  int
	}{
		"a short outage": {want: 20, fails: func(_ []Notice, elapsed time.Duration) error {
			return map[bool]error{true: errFailed}[elapsed < time.Minute]
		}},
		"one alarm that fails": {want: 19, fails: func(list []Notice, _ time.Duration) error {
			return map[bool]error{true: errFailed}[slices.ContainsFunc(list, isBad)]
		}},
		"one rejected alarm": {want: 19, fails: func(list []Notice, _ time.Duration) error {
			return map[bool]error{true: errRefused}[slices.ContainsFunc(list, isBad)]
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newSender(destination{Receiver: config.Receiver{Type: "chat"}}, slog.New(slog.DiscardHandler))
			began, accepted := time.Now(), make(chan Notice, 100)
			s.transport = func(_ context.Context, list ...Notice) error {
				if err := c.fails(list, time.Since(began)); err != nil {
					return err
				}
				for _, n := range list {
					accepted <- n
				}
				return nil
			}
			for i := range 20 {
				s.add(Notice{Type: Solo, Stage: Begins, Guest: fmt.Sprintf("g%02d", i)}.identified())
			}
			go s.run(t.Context())
			time.Sleep(100 * time.Second)
			if len(accepted) != c.want {
				t.Errorf("%s: the receiver got %d alarms, want %d", name, len(accepted), c.want)
			}
		})
	}
}

func TestNextLeaderSendsWhatWasCollectedForASummary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, 20, func(*Alarms) {})
		s.failH1()
		time.Sleep(time.Minute)
		s.take("mail")
		s.about("g02", core.Command{Kind: core.Synced})
		time.Sleep(2 * memoInterval)
		s.about("g03", core.Command{Kind: core.Trouble})
		s.lead("h2")
		time.Sleep(time.Second)
		s.lead("h3")
		time.Sleep(5 * time.Second)
		const want = "map[hamgr.guest.trouble message:1 hamgr.protection.solo ends:1]"
		if got := timely(t, s.take("mail"), time.Minute); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestHeadlineNamesTheWorstAlarmThatIsActive(t *testing.T) {
	notice := func(typ, guest string, stage Stage) Notice {
		return Notice{Type: typ, Stage: stage, Guest: guest}.identified()
	}
	for want, list := range map[string][]Notice{
		Lost + " (": {
			notice(Solo, "a", Begins), notice(Lost, "b", Begins), notice(Lost, "c", Begins), notice(Lost, "c", Ends),
		},
		Solo + " (": {notice(Lost, "b", Ends), notice(Solo, "a", Begins)},
	} {
		if got := summarize(list).text(); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOnlyTheLinesOfALongSummaryAreShortened(t *testing.T) {
	long := strings.Repeat("x", maxChatMessage/2)
	for name, n := range map[string]Notice{
		"a summary that fits": {summary: &summary{headline: "h", groups: []string{long, "a", "b", "c"}}},
		"a single notice":     {Type: Solo, Stage: Begins, Guest: strings.Repeat("g\n"+long, 3)},
	} {
		if got := chatText(n, destination{}, slackEscapes); !strings.Contains(got, long) {
			t.Errorf("%s: got %q, want its first long line in full", name, got)
		}
	}
}
