package alarm

import (
	"strings"
	"time"
)

const (
	// repeatEvery is how often active alarms are resent to Alertmanager.
	repeatEvery = 20 * time.Second
	// alertLifetime is how long Alertmanager keeps an alert that is not resent.
	alertLifetime = 4 * time.Minute
	// endedFor is how long a resolved alarm is resent. If Alertmanager's clock is behind, it ignores the resolution at
	// first, because the time is in its future.
	endedFor = 15 * time.Minute
)

// alert is an alert of Prometheus Alertmanager. Its labels identify it, so they must not change while it is active.
type alert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	StartsAt    time.Time         `json:"startsAt,omitzero"`
	EndsAt      time.Time         `json:"endsAt"`
}

func alertmanager(n Notice, s destination) any {
	a := alert{
		Labels: map[string]string{
			"alertname": n.Type, "severity": strings.ToLower(n.Severity), "cluster": s.Cluster,
		},
		Annotations: map[string]string{"summary": n.text()},
		StartsAt:    n.Time, EndsAt: time.Now().Add(alertLifetime),
	}
	for _, part := range n.subject() {
		a.Labels[part[0]] = part[1]
	}
	for key, value := range map[string]string{"host": n.Host, "target": n.Target, "cause": n.Cause} {
		if value != "" && a.Labels[key] == "" {
			a.Annotations[key] = value
		}
	}
	if n.Stage == Ends { // Alertmanager remembers the start
		a.StartsAt, a.EndsAt = time.Time{}, n.Time
	}
	return a
}
