package qmp_test

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/lab"
)

// sentCommand matches a command's name in a call of Execute or of a mirror job's try, or in a transaction.
var sentCommand = regexp.MustCompile(`(?:\.Execute\([\w.]+, |\btry\w*\(ctx, c, |\baction\{)"([a-z][a-z_-]+)"`)

// TestNoCommandIsDeprecated compares the commands in hamgr's source with the schema of the lab's QEMU.
func TestNoCommandIsDeprecated(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a QEMU")
	}
	features, sent := commandFeatures(t), sentCommands(t)
	for _, command := range []string{"drive-mirror", "job-pause", "block-dirty-bitmap-add", "blockdev-del"} {
		if sent[command] == "" {
			t.Errorf("%s was not found in the source", command)
		}
	}
	for command, file := range sent {
		if list, known := features[command]; !known || slices.Contains(list, "deprecated") {
			t.Errorf("%s uses %s, which QEMU has deprecated or does not know", file, command)
		}
	}
}

// sentCommands maps each command to a file that sends it.
func sentCommands(t *testing.T) map[string]string {
	sent := map[string]string{}
	for _, dir := range []string{".", "../hamgr", "../cmd", "../storage"} {
		check.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			source, err := os.ReadFile(path)
			for _, match := range sentCommand.FindAllSubmatch(source, -1) {
				sent[string(match[1])] = path
			}
			return err
		}))
	}
	return sent
}

// commandFeatures returns the features of each command that QEMU has.
func commandFeatures(t *testing.T) map[string][]string {
	paths, err := lab.Prepare(t.Context(), os.Stderr)
	check.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	qemu, err := qmp.StartProcess(ctx, []string{
		"chroot", paths.Root, "qemu-system-x86_64", "-machine", "none", "-nodefaults", "-display", "none",
	})

	check.Must(t, err)
	defer qemu.Stop()
	monitor, err := qmp.NewSocket(ctx, qemu.Monitor)
	check.Must(t, err)
	var schema []struct {
		Name     string
		Type     string `json:"meta-type"`
		Features []string
	}

	check.Must(t, qmp.New(monitor).Execute(ctx, "query-qmp-schema", nil, &schema))
	features := map[string][]string{}
	for _, entity := range schema {
		if entity.Type == "command" {
			features[entity.Name] = entity.Features
		}
	}
	return features
}
