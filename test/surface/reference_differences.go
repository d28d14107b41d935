package main

import (
	"cmp"
	"strings"

	"github.com/hamgr/hamgr/internal/guestdifferences"
)

const differencesIntroduction = "This page lists how a protected guest differs from an unprotected one. " +
	"`hamgr check GUEST` prints the entries that apply to your guest, and `hamgr protect` those that need a decision. " +
	"Both also warn about its snapshots, host-local networks and unbuffered serial ports, and about bridges that run " +
	"a spanning tree."

// differencesPage returns the manual's page for guestdifferences.Table.
func differencesPage() string {
	m := newMarkdown("Differences from an unprotected guest")
	m.block(differencesIntroduction)
	var rows [][]string
	for _, d := range guestdifferences.Table {
		rows = append(rows, []string{
			codeSpan(d.Code), capitalized(cmp.Or(d.Guests, "all")), strings.Join(d.Modes, ", "),
			asSentence(d.Effect), asSentence(d.Advice),
		})
	}
	m.table([]string{"Code", "Guests", "Modes", "Difference", "What you can do"}, rows)
	return m.String()
}

// capitalized starts a text with a capital letter, unless its first word is the name of a program.
func capitalized(text string) string {
	switch first, _, _ := strings.Cut(text, " "); first {
	case "hamgr", "libvirt", "virsh", "fstrim":
		return text
	}
	return strings.ToUpper(text[:1]) + text[1:]
}

func asSentence(message string) string {
	if message == "" {
		return ""
	}
	return strings.ReplaceAll(escape(capitalized(message)), "[", `\[`) + "."
}
