package main

import (
	"go/constant"
	"go/types"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// limitConstants maps each row of "Counts and sizes" in docs/reference/limits.md to the constant that enforces it.
var limitConstants = map[string]string{
	"Hosts and witnesses in a cluster":                      "hamgr/core.MaxNodes",
	"Protected guests":                                      "hamgr/core.MaxGuests",
	"Definitions of all guests with `--on-loss restart`":    "hamgr/core.MaxDefinitionBytes",
	"Dependencies of a guest (`--after`)":                   "hamgr/api.maxAfter",
	"UDP ports or ranges of a guest (`--unbuffered`)":       "internal/unbuffered.MaxRanges",
	"Size of a file for `hamgr apply`":                      "internal/yamlfile.MaxSize",
	"Guests in that file":                                   "internal/yamlfile.MaxKeys",
	"Events kept for each guest":                            "hamgr/core.eventsPerGuest",
	"Events kept in all, approximately":                     "hamgr/core.maxEvents",
	"Queued alarms":                                         "hamgr/alarm.queueLength",
	"Events that monitoring systems may report in a minute": "hamgr/api.maxEventsPerMinute",
}

func TestLimitsMatchTheConstants(t *testing.T) {
	l := mustCollect(t)
	text, err := os.ReadFile(filepath.Join(l.dir, referenceDir, "limits.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "| Item | Limit |\n|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(table, "\n")
	if len(rows) != len(limitConstants) {
		t.Fatalf("got %d rows, want %d", len(rows), len(limitConstants))
	}

	for _, row := range rows {
		item, cell, _ := strings.Cut(strings.Trim(row, "| "), " | ")
		path, name, known := strings.Cut(limitConstants[item], ".")
		if !known {
			t.Fatalf("the row %q has no entry in limitConstants", item)
		}
		c, ok := l.pkg(path).Scope().Lookup(name).(*types.Const)
		if !ok {
			t.Fatalf("%s has no constant %s", path, name)
		}
		number, inMiB := strings.CutSuffix(strings.ReplaceAll(cell, ",", ""), " MiB")
		got, err := strconv.ParseInt(number, 10, 64)
		if inMiB {
			got <<= 20
		}
		if want, _ := constant.Int64Val(c.Val()); err != nil || got != want {
			t.Errorf("%s: got %s, want %d as in %s.%s", item, cell, want, path, name)
		}
	}
}
