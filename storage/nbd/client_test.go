package nbd

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

func TestRequestThatWasNotSentGetsNoReply(t *testing.T) {
	c := replaying(replyChunk(1, lastChunk, 0))
	c.conn = brokenConn{}
	if err := c.Read(make([]byte, 1), 0); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("got %v, want %v", err, syscall.EPIPE)
	}
}

// The server answers only when it has all requests, and interleaves their chunks in the opposite order.
func TestConcurrentReadsGetTheirOwnReplies(t *testing.T) {
	const reads, failing = 8, 3
	ours, theirs := check.Pipe()
	defer theirs.Close()
	c := &Client{conn: ours, in: bufio.NewReader(ours)}
	go func() {
		var second []byte
		requests := make([]byte, reads*requestSize)
		_, _ = io.ReadFull(theirs, requests) // The reads fail without their replies.
		for _, r := range slices.Backward(slices.Collect(slices.Chunk(requests, requestSize))) {
			cookie, offset := be.Uint64(r[8:]), be.Uint64(r[16:])
			chunk := func(flags, kind uint16, payload []byte) []byte {
				h := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, chunkMagic), flags), kind)
				return append(be.AppendUint32(be.AppendUint64(h, cookie), uint32(len(payload))), payload...)
			}
			first := chunk(0, chunkData, append(be.AppendUint64(nil, offset+2), byte(offset)+2))
			if offset == 4*failing {
				first = chunk(0, chunkError|1, be.AppendUint32(nil, uint32(syscall.EIO)))
			}
			_, _ = theirs.Write(first)
			second = append(second, chunk(lastChunk, chunkData, append(be.AppendUint64(nil, offset), byte(offset)))...)
		}
		_, _ = theirs.Write(second)
	}()

	var all sync.WaitGroup
	for i := range byte(reads) {
		all.Go(func() {
			got := []byte{9, 9, 9, 9}
			err := c.Read(got, uint64(4*i))
			if want := []byte{4 * i, 0, 4*i + 2, 0}; i != failing && (err != nil || !bytes.Equal(got, want)) {
				t.Errorf("read %d: got %v and %v, want %v", i, got, err, want)
			}
			if i == failing && !errors.Is(err, syscall.EIO) {
				t.Errorf("read %d: got %v, want its I/O error", i, err)
			}
		})
	}
	all.Wait()
}
