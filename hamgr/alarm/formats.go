package alarm

import (
	"fmt"
	"io"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/safetext"
)

const (
	// repeatEvery is how often Alertmanager is told of what lasts, and believedFor how long it believes it without another word.
	repeatEvery = 20 * time.Second
	believedFor = 4 * time.Minute

	// endedFor is for how long it is told of what is over. While its clock is behind, an end is in its future, and it ignores that.
	endedFor = 15 * time.Minute
)

// alert is one of Prometheus Alertmanager's. Its labels are its identity, so they have nothing that may change while it lasts.
type alert struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	StartsAt    time.Time         `json:"startsAt,omitzero"`
	EndsAt      time.Time         `json:"endsAt"`
}

func alertmanager(n Notice, s sources) any {
	a := alert{
		Labels:      map[string]string{"alertname": n.Type, "severity": strings.ToLower(n.Severity), "cluster": s.Cluster},
		Annotations: map[string]string{"summary": n.text()},
		StartsAt:    n.Time, EndsAt: time.Now().Add(believedFor),
	}
	for _, part := range n.subject() {
		a.Labels[part[0]] = part[1]
	}
	for key, value := range map[string]string{"host": n.Host, "target": n.Target, "cause": n.Cause} {
		if value != "" && a.Labels[key] == "" {
			a.Annotations[key] = value
		}
	}
	if n.Stage == Ends { // it knows when it began
		a.StartsAt, a.EndsAt = time.Time{}, n.Time
	}
	return a
}

// cloudEvent is one of CloudEvents 1.0, in its structured mode. Sent twice, it has the same id.
func cloudEvent(n Notice, s sources) any {
	return map[string]any{
		"specversion": "1.0", "id": n.ID + "/" + string(n.Stage) + "/" + strconv.FormatInt(n.Time.UnixMicro(), 10),
		"source": "/hamgr/" + url.PathEscape(s.Cluster), "type": n.Type + "." + string(n.Stage), "subject": n.ID,
		"time": n.Time.UTC().Format("2006-01-02T15:04:05.000000Z"), "datacontenttype": "application/json", "data": told{s.Cluster, n},
	}
}

// doctor is an event of Doctor's sample inspector. It takes each compute.host.down for the death of a host, whatever the status says:
// so nothing else has that type.
func doctor(n Notice, _ sources) any {
	if n.event.Kind != "" {
		a, _ := From(n.event)
		return a
	}
	if n.repeated || n.Type == Test {
		return n.plain()
	}
	return nil // it is told of events alone, and never that a host is back
}

// southbound is the body of Doctor's southbound specification.
func southbound(n Notice, s sources) any {
	if a := doctor(n, s); a != nil {
		return map[string]any{"event": a}
	}
	return nil
}

// masakari is a notification for OpenStack Masakari, which is told of hosts alone: guests are hamgr's to look after. With the status
// NORMAL it evacuates the host's instances, which would run twice if the host were only cut off. With UNKNOWN it just notes it.
func masakari(n Notice, s sources) any {
	if n.Type != HostDown && n.Type != Test {
		return nil
	}
	payload := map[string]string{"event": "STOPPED", "host_status": "UNKNOWN", "cluster_status": "OFFLINE"}
	if s.Fenced {
		payload["host_status"] = "NORMAL"
	}
	if n.Stage != Begins {
		payload = map[string]string{"event": "STARTED", "host_status": "NORMAL", "cluster_status": "ONLINE"}
	}
	return map[string]any{"notification": map[string]any{
		"type": "COMPUTE_HOST", "hostname": n.Host, "generated_time": n.Time.UTC().Format("2006-01-02T15:04:05"), "payload": payload,
	}}
}

// onMaintenance reads why Masakari answers 409. Either it has the notification already, or it ignores the host: each that it has evacuated
// stays on maintenance until somebody ends that.
func onMaintenance(answer io.Reader) error {
	text, _ := io.ReadAll(io.LimitReader(answer, 1<<12))
	if !strings.Contains(string(text), "maintenance") {
		return nil
	}
	return fmt.Errorf("%w: the host is on maintenance in Masakari, which ignores it until you run: openstack segment host update --on_maintenance False SEGMENT HOST", errRefused)
}

// vitrage is an event for OpenStack Vitrage, where the same type with the status "up" clears an alarm. A message would never be cleared.
func vitrage(n Notice, _ sources) any {
	if n.Stage == Message && n.Type != Test {
		return nil
	}
	a := n.plain()
	a.Details["source"] = "hamgr"
	a.Details["monitor_id"] = "hamgr"
	return a
}

// told is a notice with the cluster that it comes from.
type told struct {
	Cluster string `json:"cluster"`
	Notice
}

// webhook has the text for people besides, which Slack shows.
func webhook(n Notice, s sources) any {
	return struct {
		told
		Text string `json:"text"`
	}{told{s.Cluster, n}, slackText(n, s)}
}

// The incoming webhooks of team chats. Each takes its own fields alone: Google Chat refuses others, and Mattermost takes "type" for its own.

// longestMessage is below what any of the chats takes; Discord takes the least, 2000 characters.
const longestMessage = 1900

// An alarm can quote a guest or a monitor, so its text must not be able to mention people or to disguise a link.
var (
	slackEscapes    = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	markdownEscapes = strings.NewReplacer("<", "\u2039") // a single angle quotation mark
	mention         = regexp.MustCompile(`\B@`)
)

func slackText(n Notice, s sources) string    { return chatText(n, s, slackEscapes) }
func markdownText(n Notice, s sources) string { return chatText(n, s, markdownEscapes) }

func chatText(n Notice, s sources, escapes *strings.Replacer) string {
	text := escapes.Replace(safetext.Block(s.Cluster + ": " + n.text()))
	text = strings.ReplaceAll(text, "](", "] (")
	runes := []rune(mention.ReplaceAllString(text, "@\u200b")) // a zero-width space
	return string(runes[:min(len(runes), longestMessage)])
}

// chat is for Slack, and for those that take its format: Mattermost, Rocket.Chat and Google Chat.
func chat(n Notice, s sources) any { return map[string]any{"text": slackText(n, s)} }

// discord notifies nobody whose name is in the text.
func discord(n Notice, s sources) any {
	return map[string]any{"content": markdownText(n, s), "allowed_mentions": map[string]any{"parse": []string{}}}
}

// teams is for a workflow of Microsoft Teams, which shows Adaptive Cards alone.
func teams(n Notice, s sources) any {
	card := map[string]any{
		"type": "AdaptiveCard", "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "version": "1.4",
		"body": []any{map[string]any{"type": "TextBlock", "text": markdownText(n, s), "wrap": true}},
	}
	return map[string]any{"type": "message", "attachments": []any{map[string]any{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}}}
}
