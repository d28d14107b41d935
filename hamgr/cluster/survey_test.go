package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/check"
)

func TestSurveys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := NewCandidates(newHosts()), map[string]core.Node{"h1": {Name: "h1", Version: "11.0.0"}}
		if c.surveys(nodes, time.Now()) != nil {
			t.Error("got surveys without a way to ask")
		}
		asked, answers := 0, make(chan bool)
		c.AskSurvey = func(n core.Node) (core.Survey, bool) {
			asked++
			return core.Survey{QEMU: n.Version}, check.Within(t, 2*surveyFor, answers, "an answer")
		}
		want := func(when string, wantKnown bool, wantAsked int) {
			t.Helper()
			synctest.Wait()
			got, known := c.surveys(nodes, time.Now())("h1")
			if synctest.Wait(); known != wantKnown || asked != wantAsked || known && got.QEMU != "11.0.0" {
				t.Fatalf("%s: got %+v, %v after %d requests, want %v after %d", when, got, known, asked, wantKnown, wantAsked)
			}
		}

		want("at first", false, 1)
		want("during the request", false, 1)
		check.Send(t, answers, true, "the request")
		want("after the answer", true, 1)
		time.Sleep(resurveyAfter)
		want("during the next request", true, 2)
		time.Sleep(surveyFor)
		want("while that hangs", false, 2)
		check.Send(t, answers, false, "the request")
		want("after its failure", false, 2)
	})
}

func TestViewHasWhatFailbacksNeed(t *testing.T) {
	l := newLab(t, func(c *Config) {
		c.ReturnAfter, c.Candidates = func() time.Duration { return time.Hour }, NewCandidates(newHosts())
		c.Candidates.AskSurvey = func(core.Node) (core.Survey, bool) { return core.Survey{}, true }
	})
	l.start("h1", "h2", "h3")
	if v := l.hosts["h1"].View(newSight(), time.Now()); v.ReturnAfter != time.Hour || v.Survey == nil {
		t.Errorf("got return_after %v and surveys %v, want an hour and true", v.ReturnAfter, v.Survey != nil)
	}
}
