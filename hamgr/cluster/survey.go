package cluster

import (
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

const (
	// resurveyAfter is how often a host is surveyed while the leader needs its answer.
	resurveyAfter = 2 * time.Second
	// surveyFor is how long an answer counts.
	surveyFor = 5 * time.Second
)

type surveyReport struct {
	core.Survey
	answered, ended time.Time // when the last successful request ended, and the last of any kind
	asking          bool
}

// surveys returns core.View.Survey for these nodes. That never waits, and asks the host in the background.
func (c *Candidates) surveys(nodes map[string]core.Node, now time.Time) func(node string) (core.Survey, bool) {
	if c.AskSurvey == nil {
		return nil
	}
	return func(node string) (core.Survey, bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		last := c.surveyed[node]
		if !last.asking && now.Sub(last.ended) >= resurveyAfter {
			last.asking = true
			c.surveyed[node] = last
			go c.survey(nodes[node])
		}
		return last.Survey, now.Sub(last.answered) < surveyFor
	}
}

func (c *Candidates) survey(n core.Node) {
	answer, ok := c.AskSurvey(n)
	report := surveyReport{Survey: answer, ended: time.Now()}
	if ok {
		report.answered = report.ended
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.surveyed[n.Name] = report
}
