package check

import (
	"net"
	"net/http"
	"time"
)

// Patience is the time limit for an event that is normally quick. It allows for a very busy machine.
const Patience = 2 * time.Minute

// Web is the HTTP client for tests. Unlike http.DefaultClient, it has a time limit.
var Web = &http.Client{Timeout: Patience}

// Pipe is like net.Pipe, but an end that waits too long for the other returns an error.
func Pipe() (a, b net.Conn) {
	a, b = net.Pipe()
	late := time.Now().Add(Patience)
	_, _ = a.SetDeadline(late), b.SetDeadline(late)
	return a, b
}

// Receive returns the next value of a channel, or the zero value once it is closed. After Patience, it stops the test
// with a message that includes what.
func Receive[T any](t Test, from <-chan T, what string) T {
	t.Helper()
	return Within(t, Patience, from, what)
}

// Within is like Receive, but with another time limit.
func Within[T any](t Test, limit time.Duration, from <-chan T, what string) (value T) {
	t.Helper()
	select {
	case value = <-from:
	case <-time.After(limit):
		t.Fatal("not within " + limit.String() + ": " + what)
	}
	return value
}

// Send sends a value on a channel. After Patience, it stops the test with a message that includes what.
func Send[T any](t Test, to chan<- T, value T, what string) {
	t.Helper()
	select {
	case to <- value:
	case <-time.After(Patience):
		t.Fatal("not within " + Patience.String() + ": " + what)
	}
}

// Until waits until ok returns true. After Patience, it stops the test.
func Until(t Test, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(Patience); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("not within " + Patience.String() + ": " + what)
		}
	}
}
