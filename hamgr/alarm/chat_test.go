package alarm

import (
	"fmt"
	"strings"
	"testing"
)

func TestUntrustedTextStaysText(t *testing.T) {
	n := Notice{
		Type: Problem, Host: "h2", Cause: "fan <!channel> <https://example.invalid|here> @all [here](https://example.invalid) \x1b[2J ops@example.com",
	}
	s := destination{Cluster: "c", Node: "h1"}
	for name, payload := range map[string]any{
		"chat": chat(n, s), "discord": discord(n, s), "teams": teams(n, s), "webhook": chatText(n, s, slackEscapes),
	} {
		text := fmt.Sprint(payload)
		for _, markup := range []string{"<!", "<https", "@all", "](", "\x1b"} {
			if strings.Contains(text, markup) {
				t.Errorf("%s: got %q, want no %q", name, text, markup)
			}
		}
		if !strings.Contains(text, "ops@example.com") {
			t.Errorf("%s: got %q, want the mail address unchanged", name, text)
		}
	}
	if line := s.syslogLine(n); strings.Contains(line, "\x1b") {
		t.Errorf("syslog: got %q, want no control characters", line)
	}
}
