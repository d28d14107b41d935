package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

const someCommit = "0123456789abcdef0123456789abcdef01234567"

var somePass = entry{commit: someCommit, date: "2026-01-02", release: newestRelease}

func TestConcurrentUpdatesAreAllKept(t *testing.T) {
	const writers = 20
	path := filepath.Join(t.TempDir(), "results.txt")
	var group sync.WaitGroup
	for i := range writers {
		group.Go(func() {
			err := updateRecord(path, func(r record) { r[fmt.Sprint("make job ", i)] = somePass })
			if err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()

	r, err := readRecord(path)
	check.Must(t, err)
	if len(r) != writers {
		t.Errorf("got %d jobs, want %d", len(r), writers)
	}
}

func TestDamagedRecordIsNotOverwritten(t *testing.T) {
	const damaged = recordHeader + "<<<<<<< HEAD\n"
	path := filepath.Join(t.TempDir(), "results.txt")
	check.Must(t, os.WriteFile(path, []byte(damaged), 0o644))

	err := updateRecord(path, func(record) {})
	if want := "results.txt:3"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want one about %s", err, want)
	}
	if got, _ := os.ReadFile(path); string(got) != damaged {
		t.Errorf("got %q, want %q", got, damaged)
	}
}
