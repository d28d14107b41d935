package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// changes maps the name of a file to its changed lines. The lines are nil if Git does not track the file yet.
type changes map[string]map[int]bool

func (c changes) contains(file string, line int) bool {
	lines, changed := c[file]
	return changed && (lines == nil || lines[line])
}

var hunkHeader = regexp.MustCompile(`^@@ \S+ \+(\d+)(?:,(\d+))? @@`)

// changedLines compares the working tree with a commit. Without paths, it covers everything outside test/.
func changedLines(ctx context.Context, since string, paths []string) (changes, error) {
	if len(paths) == 0 {
		paths = []string{".", ":!test"}
	} else if _, err := git(ctx, paths, "ls-files", "--cached", "--others", "--error-unmatch"); err != nil {
		return nil, err
	}
	diff, err := git(ctx, paths, "diff", "--unified=0", "--no-color", "--no-ext-diff", "--dst-prefix=b/", since)
	if err != nil {
		return nil, err
	}
	untracked, err := git(ctx, paths, "ls-files", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	all := changes{}
	for name := range strings.Lines(untracked) {
		all[strings.TrimSpace(name)] = nil
	}
	var lines map[int]bool
	for line := range strings.Lines(diff) {
		if name, ok := strings.CutPrefix(line, "+++ "); ok {
			lines = map[int]bool{}
			all[strings.TrimPrefix(strings.TrimSpace(name), "b/")] = lines
		} else if m := hunkHeader.FindStringSubmatch(line); m != nil {
			first, _ := strconv.Atoi(m[1]) // hunkHeader captures only digits.
			count, _ := strconv.Atoi(cmp.Or(m[2], "1"))
			for i := range count {
				lines[first+i] = true
			}
		}
	}
	return all, nil
}

func git(ctx context.Context, paths []string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "git", slices.Concat(args, []string{"--"}, paths)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}
