package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/test/guest/ledger/server"
)

func TestModelNoticesWrongData(t *testing.T) {
	for want, state := range map[string]server.DiskState{
		"<nil>":        {Records: 4, Boot: "a"},
		"3 records":    {Records: 3, Boot: "a"},
		"6 records":    {Records: 6, Boot: "a"},
		"1 bad blocks": {Records: 5, Boot: "a", Bad: 1},
		"rebooted":     {Records: 5, Boot: "b"},
	} {
		g := guest{content: content{records: 5}, mayLose: 1, boot: "a"}
		if err := g.observe(state); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
