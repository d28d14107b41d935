package archive

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestCounterFollowsGuestsThatComeAndGo(t *testing.T) {
	dir := t.TempDir()
	run := func(pid string, read, written int) {
		text := fmt.Sprintf("rchar: %d\nread_bytes: %d\nwrite_bytes: %d\n", 99999*read, read<<12, written<<12)
		check.Must(t, errors.Join(os.MkdirAll(dir+"/"+pid, 0o700), os.WriteFile(dir+"/"+pid+"/io", []byte(text), 0o600),
			os.WriteFile(dir+"/guest"+pid+".pid", []byte(pid+"\n"), 0o600)))
	}
	count := pagesOfGuests(dir+"/*.pid", dir)
	want := func(when string, pages uint64) {
		t.Helper()
		if got := count(); got != pages {
			t.Errorf("%s: got %d pages, want %d", when, got, pages)
		}
	}

	run("7", 100, 100)
	want("at first", 0)
	run("7", 101, 102)
	run("8", 50, 50)
	want("after one guest's I/O and another's start", 3)
	check.Must(t, os.Remove(dir+"/7/io"))
	run("8", 54, 50)
	want("after an exit", 7)
	run("7", 500, 0)
	run("8", 0, 0)
	want("after both numbers were reused", 7)
}
