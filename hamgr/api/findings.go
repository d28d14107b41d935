package api

import (
	"cmp"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/finding"
)

// findingsOf returns the findings in a host's description of a guest. An older release sends only their texts.
func findingsOf(info apiv1.DomainInfo) (found apiv1.GuestFindings) {
	if info.Findings != nil {
		return *info.Findings
	}
	parse := func(texts []string) (list finding.List) {
		for _, text := range texts {
			list = append(list, fromText(text))
		}
		return list
	}
	problems := cmp.Or(info.WhenOff, &apiv1.OffProblems{Problems: info.Problems, ForBoot: info.ForBoot})
	return apiv1.GuestFindings{
		Checkpoints: parse(problems.Problems), Restart: parse(problems.ForBoot), Warnings: parse(info.Warnings),
	}
}

// fromText splits a finding that a host has sent in the form "cause; advice".
func fromText(text string) finding.Finding {
	f := finding.Finding{Code: finding.Unknown, Message: text}
	if at := strings.LastIndex(text, "; "); at >= 0 {
		f.Message, f.Advice = text[:at], text[at+2:]
	}
	if strings.HasPrefix(text, apiv1.NoESPWarning) {
		f.Code = finding.NoESP
	}
	return f
}
