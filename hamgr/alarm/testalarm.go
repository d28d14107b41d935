package alarm

import (
	"context"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// testTimeout is how long a receiver may take to accept a test.
const testTimeout = 5 * time.Second

// Test sends a harmless alarm from this node to all of its receivers in parallel, and reports which ones accepted it.
func (a *Alarms) Test(ctx context.Context, cause string) []apiv1.AlarmTest {
	n := Notice{Type: Test, Stage: Message, Time: time.Now().UTC(), Host: a.config.Node, Cause: cause}.identified()
	senders := a.senders()
	out := make([]apiv1.AlarmTest, len(senders))
	var wg sync.WaitGroup
	for i, s := range senders {
		s.tryTimeout = testTimeout
		wg.Go(func() {
			err := s.try(ctx, n)
			out[i] = apiv1.AlarmTest{Node: a.config.Node, Receiver: s.label(), Problem: describe(err)}
			if ctx.Err() == nil {
				s.outcome(err)
			}
		})
	}
	wg.Wait()
	return out
}
