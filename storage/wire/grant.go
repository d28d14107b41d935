package wire

import (
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// Quota is an amount of disk records since the start of a session.
type Quota struct {
	Writes uint64
	Bytes  uint64 // of their data
}

// Add counts a write.
func (q *Quota) Add(w DiskWrite) { q.Writes, q.Bytes = q.Writes+1, q.Bytes+uint64(len(w.Data)) }

// Below reports whether one more write may follow this amount.
func (q Quota) Below(limit Quota) bool { return q.Writes < limit.Writes && q.Bytes < limit.Bytes }

// Grant says up to which amounts the primary should accept writes to a disk. It replaces the previous one, and may be
// lower. The backup host takes further writes too, but its device would fall behind.
type Grant struct {
	Guest Quota // the limit for the guest's writes
	Bulk  Quota // the limit for the data of a sync or a repair, which counts the same records
}

// Grant sends one Grant for each disk. It may be called while any other method is running, but only if the primary has
// set Hello.Grants.
func (r *Receiver) Grant(grants []Grant) error {
	p, err := binary.Append(nil, binary.BigEndian, grants)
	if err != nil {
		return fmt.Errorf("wire: encode a GRANT: %w", err)
	}
	return r.send(TypeGrant, p)
}

// parseGrants ignores whatever follows the grants for so many disks.
func parseGrants(p []byte, disks int) ([]Grant, error) {
	grants := make([]Grant, disks)
	if _, err := binary.Decode(p, binary.BigEndian, grants); err != nil {
		return nil, fmt.Errorf("%w: a GRANT for %d disks has %d bytes", ErrCorrupt, disks, len(p))
	}
	return grants, nil
}

// reply is a frame from the backup host.
type reply struct {
	kind    Type
	payload []byte
}

// maxReplies is more than the number of requests that a primary leaves unanswered.
const maxReplies = 64

// FollowGrants calls take for each GRANT from now on, in a goroutine that ends with the connection. Call it once, after
// Hello and before any other request.
func (s *Sender) FollowGrants(disks int, take func([]Grant)) {
	s.replies = make(chan reply, maxReplies)
	go func() {
		defer close(s.replies)
		s.readError = s.readReplies(s.conn, disks, take)
	}()
}

func (s *Sender) readReplies(from io.Reader, disks int, take func([]Grant)) error {
	for {
		kind, p, err := readFrame(from, &s.buf)
		switch {
		case err != nil:
			return err
		case kind == TypeGrant:
			grants, err := parseGrants(p, disks)
			if err != nil {
				return err
			}
			take(grants)
		case len(s.replies) == maxReplies:
			return fmt.Errorf("%w: the backup host sends replies to no request", ErrCorrupt)
		default:
			s.replies <- reply{kind: kind, payload: slices.Clone(p)}
		}
	}
}

// nextReply returns the next frame from the backup host that is not a GRANT.
func (s *Sender) nextReply() (Type, []byte, error) {
	if s.replies == nil {
		return readFrame(s.conn, &s.buf)
	}
	if r, ok := <-s.replies; ok {
		return r.kind, r.payload, nil
	}
	return 0, nil, s.readError
}
