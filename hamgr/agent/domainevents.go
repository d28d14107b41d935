package agent

import "context"

// watchDomains passes libvirt's events to the guests' jobs.
func (a *Agent) watchDomains(ctx context.Context) {
	events := a.node.Libvirt.Events(ctx)
	for {
		select {
		case <-ctx.Done():
			return
		case e := <-events:
			if job := a.job(e.Domain); job != nil {
				job.Event(e)
			}
		}
	}
}
