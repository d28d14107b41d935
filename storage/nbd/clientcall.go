package nbd

import (
	"cmp"
	"fmt"
	"io"
)

// The replies to a Client's requests arrive in any order. The client has no goroutine for them. Instead, one of the
// waiting callers reads the next chunk, whichever request it belongs to.

// call is a request that awaits its reply.
type call struct {
	offset uint64
	into   []byte                               // receives the data of a read from offset on
	take   func(kind uint16, data []byte) error // receives any other chunk; may be nil

	err  error // the first error of this request
	done bool
}

// ask sends a request, and gives each chunk of its reply to take.
func (c *Client) ask(r request, take func(kind uint16, data []byte) error) error {
	return c.do(r, nil, &call{take: take})
}

// do sends a request with its data, and waits for the reply.
func (c *Client) do(r request, data []byte, waiting *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending == nil {
		c.pending, c.progress.L = map[uint64]*call{}, &c.mu
	}
	c.cookie++
	r.cookie, c.pending[c.cookie] = c.cookie, waiting
	defer delete(c.pending, r.cookie)

	c.mu.Unlock()
	err := c.send(r, data)
	c.mu.Lock()
	for err == nil && !waiting.done && c.broken == nil {
		if c.reading {
			c.progress.Wait()
			continue
		}
		c.reading = true
		c.mu.Unlock()
		ended, failed := c.receive()
		c.mu.Lock()
		if c.reading, c.broken = false, failed; ended != nil {
			ended.done = true
		}
		c.progress.Broadcast()
	}
	if waiting.done {
		return waiting.err
	}
	return cmp.Or(err, c.broken)
}

// send writes a request. Nothing may follow one that has failed, because a part of it may have been written.
func (c *Client) send(r request, data []byte) error {
	b := be.AppendUint16(be.AppendUint16(be.AppendUint32(nil, requestMagic), r.flags), r.command)
	b = be.AppendUint32(be.AppendUint64(be.AppendUint64(b, r.cookie), r.offset), uint32(r.length))

	c.sending.Lock()
	defer c.sending.Unlock()
	if c.sendError == nil {
		_, c.sendError = c.conn.Write(append(b, data...))
	}
	return c.sendError
}

// receive reads one chunk or simple reply. It returns the call that this completes, if any. An error is final.
func (c *Client) receive() (ended *call, err error) {
	var h [20]byte
	const simpleSize = 16
	if _, err := io.ReadFull(c.in, h[:simpleSize]); err != nil {
		return nil, err
	}
	c.mu.Lock()
	to := c.pending[be.Uint64(h[8:])]
	known := to != nil && !to.done
	c.mu.Unlock()

	if be.Uint32(h[:]) == responseMagic {
		if !known || to.into != nil || to.take != nil {
			return nil, fmt.Errorf("invalid reply %x", h[:simpleSize])
		}
		if be.Uint32(h[4:]) != 0 {
			to.err = serverError(h[4:8])
		}
		return to, nil
	}

	if _, err := io.ReadFull(c.in, h[simpleSize:]); err != nil {
		return nil, err
	}
	flags, kind, n := be.Uint16(h[4:]), be.Uint16(h[6:]), be.Uint32(h[16:])
	if be.Uint32(h[:]) != chunkMagic || !known || n > maxChunk {
		return nil, fmt.Errorf("invalid chunk header %x", h)
	}
	if err := to.readChunk(c.in, kind, int(n)); err != nil || flags&lastChunk == 0 {
		return nil, err
	}
	return to, nil
}

// readChunk reads the payload of a chunk.
func (c *call) readChunk(in io.Reader, kind uint16, length int) error {
	if kind == chunkData && c.into != nil {
		var head [8]byte
		if _, err := io.ReadFull(in, head[:min(length, len(head))]); err != nil {
			return err
		}
		at, n := be.Uint64(head[:])-c.offset, length-len(head)
		if n < 0 || at > uint64(len(c.into)) || n > len(c.into)-int(at) {
			return fmt.Errorf("received %d bytes outside the requested range", length)
		}
		_, err := io.ReadFull(in, c.into[at:][:n])
		return err
	}

	data := make([]byte, length)
	if _, err := io.ReadFull(in, data); err != nil {
		return err
	}
	switch {
	case c.err != nil:
	case kind&chunkError != 0:
		c.err = serverError(data)
	case c.take != nil:
		c.err = c.take(kind, data)
	}
	return nil
}
