package main

import (
	"errors"
	"fmt"
	"regexp"
)

var (
	skippedTest = regexp.MustCompile(`(?m)^\s*--- SKIP: (\S+)`)
	passedTest  = regexp.MustCompile(`(?m)^--- PASS: `)
)

// somePassed checks the output of "go test -v", which also succeeds if it has run nothing.
func somePassed(output []byte) error {
	if !passedTest.Match(output) {
		return errors.New("no test ran")
	}
	return nil
}

// allPassed is like somePassed, but also rejects a skipped test or subtest.
func allPassed(output []byte) error {
	if m := skippedTest.FindSubmatch(output); m != nil {
		return fmt.Errorf("%s was skipped", m[1])
	}
	return somePassed(output)
}
