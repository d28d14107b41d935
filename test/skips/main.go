// Command skips reads the output of go test -json, and fails if a test was skipped that allowed.go does not list.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"
)

const module = "github.com/hamgr/hamgr/"

func main() {
	log.SetFlags(0)
	skips, err := unlisted(os.Stdin, allowed)
	if err != nil {
		log.Fatalf("skips: read the test results: %v", err)
	}
	if len(skips) > 0 {
		log.Fatalf("These tests were skipped. Make them run, or state in test/skips/allowed.go where they do run.\n%s",
			strings.Join(skips, "\n"))
	}
}

// unlisted returns the skipped tests that no rule allows, each with its last message.
func unlisted(events io.Reader, rules []rule) (skips []string, err error) {
	messages := map[string]string{}
	for d := json.NewDecoder(events); ; {
		var e struct{ Action, Package, Test, Output string }
		if err := d.Decode(&e); errors.Is(err, io.EOF) {
			return skips, nil
		} else if err != nil {
			return nil, err
		}
		pkg, text := strings.TrimPrefix(e.Package, module), strings.TrimSpace(e.Output)
		name := pkg + " " + e.Test
		switch {
		case e.Test == "": // A package without tests also counts as skipped.
		case e.Action == "skip":
			if !slices.ContainsFunc(rules, func(r rule) bool { return r.allows(pkg, e.Test, messages[name]) }) {
				skips = append(skips, name+": "+messages[name])
			}
		case logLine.MatchString(text):
			messages[name] = text
			if strings.Contains(text, "--- SKIP") { // the output of tests that ran on a test host
				skips = append(skips, name+": "+text)
			}
		}
	}
}

var logLine = regexp.MustCompile(`^\S+\.go:\d+:`)
