package nbd

import (
	"errors"
	"syscall"
	"testing"
)

func TestRequestThatWasNotSentGetsNoReply(t *testing.T) {
	c := replaying(replyChunk(1, lastChunk, 0))
	c.conn = brokenConn{}
	if err := c.Read(make([]byte, 1), 0); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("got %v, want %v", err, syscall.EPIPE)
	}
}
