package cluster

import (
	"context"
	"net/http"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// postEvents sends host events to the cluster, and returns what it did about each.
func (a *app) postEvents(ctx context.Context, events any) (results []apiv1.HostEventResult, err error) {
	err = a.Client().Do(ctx, http.MethodPost, "/v1/events", events, &results)
	return results, err
}

// describeEventResult says what the cluster did about a host event.
func describeEventResult(r apiv1.HostEventResult) string {
	text := r.Hostname + map[string]string{
		apiv1.EventIgnored:   ": nothing was done",
		apiv1.EventStranger:  ": nothing was done",
		apiv1.EventNoted:     ": alarm receivers are notified",
		apiv1.EventDrained:   " is drained",
		apiv1.EventDead:      " is drained, and its guests fail over",
		apiv1.EventUndrained: " is back in service",
	}[r.Done]
	if r.Why != "" && r.Done == apiv1.EventUndrained {
		return r.Hostname + " is no longer drained, but " + r.Why
	}
	if r.Why != "" {
		text += "; " + r.Why
	}
	return text
}
