package alarm

import (
	"regexp"
	"strings"

	"github.com/hamgr/hamgr/internal/safetext"
)

// These formats are for the incoming webhooks of chat services. They contain no extra fields, because Google Chat
// rejects unknown fields, and Mattermost gives "type" a meaning of its own.

// maxChatMessage is below the limit of every supported service. Discord has the lowest, 2000 characters.
const maxChatMessage = 1900

// An alarm can quote a guest or a monitor, so its text must not be able to mention people or to disguise a link.
var (
	slackEscapes    = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	markdownEscapes = strings.NewReplacer("<", "\u2039") // a single angle quotation mark
	mention         = regexp.MustCompile(`\B@`)
)

// chatText returns the text of a notice, escaped and truncated for a chat service.
func chatText(n Notice, s destination, escapes *strings.Replacer) string {
	text := s.Cluster + ": " + n.text()
	if n.summary != nil {
		text += "\n- " + strings.Join(n.summary.groups, "\n- ")
	}
	text = escapes.Replace(safetext.Block(text))
	text = strings.ReplaceAll(text, "](", "] (")
	runes := []rune(mention.ReplaceAllString(text, "@\u200b")) // a zero-width space
	if n.summary != nil && len(runes) > maxChatMessage {
		runes = shortenLines(string(runes))
	}
	return string(runes[:min(len(runes), maxChatMessage)])
}

// minChatLine is enough for the type of an alarm and its host.
const minChatLine = 50

// shortenLines gives the lines after the first an equal share of a message. Truncating the whole text instead would let
// a few failed hosts hide the guests that were lost.
func shortenLines(text string) []rune {
	lines := strings.Split(text, "\n")
	out := []rune(lines[0])
	share := max((maxChatMessage-len(out))/max(len(lines)-1, 1), minChatLine)
	for _, line := range lines[1:] {
		runes := []rune("\n" + line)
		if len(runes) > share {
			runes = append(runes[:share-1], '…')
		}
		out = append(out, runes...)
	}
	return out
}

// chat formats a notice for Slack and compatible services: Mattermost, Rocket.Chat and Google Chat.
func chat(n Notice, s destination) any { return map[string]any{"text": chatText(n, s, slackEscapes)} }

// discord formats a notice for Discord, with all mentions disabled.
func discord(n Notice, s destination) any {
	return map[string]any{
		"content":          chatText(n, s, markdownEscapes),
		"allowed_mentions": map[string]any{"parse": []string{}},
	}
}

// teams formats a notice for a Microsoft Teams workflow, which displays only Adaptive Cards.
func teams(n Notice, s destination) any {
	card := map[string]any{
		"type": "AdaptiveCard", "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "version": "1.4",
		"body": []any{map[string]any{"type": "TextBlock", "text": chatText(n, s, markdownEscapes), "wrap": true}},
	}
	return map[string]any{"type": "message", "attachments": []any{
		map[string]any{"contentType": "application/vnd.microsoft.card.adaptive", "content": card},
	}}
}
