package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// claim is a sentence of the manual that says whether something is tested.
type claim struct {
	sentence string
	jobs     []string
	denial   bool
}

var (
	fencedCode = regexp.MustCompile("(?ms)^\\s*```.*?^\\s*```")
	heading    = regexp.MustCompile(`(?m)^#+ .*$`)
	// The text of a link to the table of tests is not a claim.
	linkTarget = regexp.MustCompile(`\[[^\]]*\]\([^)]*\btested\.md[^)]*\)|\]\([^)]*\)`)
	blockEnd   = regexp.MustCompile(`\n\s*\n|\n\s*(?:[-*]|\d+\.) `)
	fullStop   = regexp.MustCompile(`[.!?][*")]*\s+`)
	jobName    = regexp.MustCompile("`(Test[A-Z][^`]*|make [^`]+)`")
	tested     = regexp.MustCompile(`(?i)\b(un)?tested\b`)
	denial     = regexp.MustCompile(`(?i)\buntested\b|\b(not|never) (yet )?(been )?tested\b|\bnot (yet|been) run\b`)
)

// findClaims returns the sentences of a page that contain "tested" or a denial, and the cells of each table column
// whose header contains "tested".
func findClaims(page string) []claim {
	for _, ignored := range []*regexp.Regexp{fencedCode, heading, linkTarget} {
		page = ignored.ReplaceAllString(page, "")
	}

	var claims []claim
	for _, block := range blockEnd.Split(page, -1) {
		block = strings.TrimSpace(block)
		if !strings.HasPrefix(block, "|") {
			claims = append(claims, claimsInText(block, false)...)
			continue
		}
		rows := strings.Split(strings.ReplaceAll(block, `\|`, ""), "\n")
		header := strings.Split(rows[0], "|")
		for _, row := range rows[min(2, len(rows)):] {
			for i, cell := range strings.Split(row, "|") {
				claims = append(claims, claimsInText(cell, i < len(header) && tested.MatchString(header[i]))...)
			}
		}
	}
	return claims
}

func claimsInText(text string, startsWithClaim bool) []claim {
	var claims []claim
	for i, sentence := range fullStop.Split(strings.Join(strings.Fields(text), " "), -1) {
		c := claim{sentence: sentence, denial: onlyDenies(sentence)}
		for _, m := range jobName.FindAllStringSubmatch(sentence, -1) {
			c.jobs = append(c.jobs, m[1])
		}
		if i == 0 && startsWithClaim || c.denial || tested.MatchString(sentence) {
			claims = append(claims, c)
		}
	}
	return claims
}

// onlyDenies reports whether a sentence calls something untested, and nothing else tested.
func onlyDenies(sentence string) bool {
	affirms := strings.HasPrefix(sentence, "Yes") || tested.MatchString(denial.ReplaceAllString(sentence, ""))
	return denial.MatchString(sentence) && !affirms
}

func TestFindClaims(t *testing.T) {
	for page, want := range map[string][]string{
		"A is tested\nwith B (`TestA`, `make sim`). `TestB` is fast.":   {"claim TestA,make sim"},
		"**A is untested.** B is tested.":                               {"denial ", "claim "},
		"A has not\nbeen tested. B has not yet run (`TestB on KVM`).":   {"denial ", "denial TestB on KVM"},
		"- A is tested\n- `TestB` is fast":                              {"claim "},
		"## Tested\n\n```sh\n# tested\n\ntested\n```\n\n[A](a#tested).": nil,
		"See [what is tested](docs/tested.md#a).":                       nil,
		"A is [tested](a.md).":                                          {"claim "},

		"| A | Tested |\n|-|-|\n| `TestA` | Yes |\n| b | Yes (`TestB`). Slow |": {"claim ", "claim TestB"},

		"A is tested (`TestA`), but B is untested.":             {"claim TestA"},
		"| Tested |\n|-|\n| Yes (`TestA`), but B is untested |": {"claim TestA"},
	} {
		var got []string
		for _, c := range findClaims(page) {
			kind := map[bool]string{false: "claim ", true: "denial "}[c.denial]
			got = append(got, kind+strings.Join(c.jobs, ","))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", page, got, want)
		}
	}
}
