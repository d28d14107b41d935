// Package check has what all tests do with errors and with channels.
package check

import (
	"net"
	"net/http"
	"os"
	"time"
)

// Test is what this package needs of a test or a benchmark.
type Test interface {
	Helper()
	Fatal(args ...any)
}

// Must ends a test at an error.
func Must(t Test, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Patience is how long a test waits for an event that takes a moment. Machines that run tests can be very busy.
const Patience = 2 * time.Minute

// Web is for what a test asks a server. http.DefaultClient waits for ever.
var Web = &http.Client{Timeout: Patience}

// Pipe is net.Pipe for a test, in which a side that waits too long for the other gets an error.
func Pipe() (a, b net.Conn) {
	a, b = net.Pipe()
	late := time.Now().Add(Patience)
	_, _ = a.SetDeadline(late), b.SetDeadline(late)
	return a, b
}

// Receive returns the next value of a channel, or the zero value once it is closed. It ends a test that gets neither, and says what the test has waited for.
func Receive[T any](t Test, from <-chan T, what string) T {
	t.Helper()
	return Within(t, Patience, from, what)
}

// Within is Receive for what takes longer.
func Within[T any](t Test, limit time.Duration, from <-chan T, what string) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(limit):
		t.Fatal("not within " + limit.String() + ": " + what)
	}
	return value
}

// Send ends a test whose value is not received, and says what the test has waited for.
func Send[T any](t Test, to chan<- T, value T, what string) {
	t.Helper()
	select {
	case to <- value:
	case <-time.After(Patience):
		t.Fatal("not within " + Patience.String() + ": " + what)
	}
}

// Until returns when ok holds, and ends a test for which it does not.
func Until(t Test, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(Patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("not within " + Patience.String() + ": " + what)
		}
	}
}

// NeedRoot skips a test that cannot run as an ordinary user. make test fails if it has skipped such a test.
func NeedRoot(t interface{ Skip(args ...any) }) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
}
