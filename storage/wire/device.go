package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// With a graphics card a guest has megabytes of device state, its picture, and almost nothing of that
// changes from one checkpoint to the next. So DEVICE_STATE says what is new, and where the rest is in the
// state before. Both ends also copy only what is new: a client waits for the commit meanwhile.

const (
	stateBlock  = 1 << 10        // the unit of comparison
	stateRecord = 8              // octets before the data of a record
	newData     = math.MaxUint32 // instead of an offset: the data follows
)

// span is a part of a state, from one offset up to another.
type span struct{ from, to int }

func appendSpan(spans []span, from, to int) []span {
	if last := len(spans) - 1; last >= 0 && spans[last].to == from {
		spans[last].to = to
		return spans
	}
	return append(spans, span{from, to})
}

// update makes old the same as state. They differ in the spans only, and in their length.
func update(old, state []byte, differ []span) []byte {
	old = slices.Grow(old, max(0, len(state)-len(old)))[:len(state)]
	for _, s := range differ {
		copy(old[s.from:s.to], state[s.from:s.to])
	}
	return old
}

// appendState appends the payload of a DEVICE_STATE frame for a receiver that has the state old. It also returns
// where old differs.
func appendState(out, old, state []byte) (payload []byte, differ []span) {
	// A device in the middle may have grown: what is behind it has moved.
	moved := len(state) - len(old)
	record, end := -1, 0 // the last record, and where in old its data ends: newData, or an offset
	for at := 0; at < len(state); at += stateBlock {
		block := state[at:min(at+stateBlock, len(state))]
		from := newData
		for _, offset := range []int{end, at, at - moved} {
			if offset >= 0 && offset+len(block) <= len(old) && bytes.Equal(old[offset:offset+len(block)], block) {
				from = offset
				break
			}
		}
		if record < 0 || from != end {
			record = len(out)
			out = binary.BigEndian.AppendUint32(out, 0)
			out = binary.BigEndian.AppendUint32(out, uint32(from))
		}
		length := out[record : record+4]
		binary.BigEndian.PutUint32(length, binary.BigEndian.Uint32(length)+uint32(len(block)))
		if from != at {
			differ = appendSpan(differ, at, at+len(block))
		}
		if end = from; from == newData {
			out = append(out, block...)
		} else {
			end += len(block)
		}
	}
	return out, differ
}

// readState makes a copy of the state old the one that a payload describes. It also returns where old differs. It
// does not trust the payload.
func readState(out, old, payload []byte) (state []byte, differ []span, err error) {
	at := 0
	for len(payload) > 0 {
		if len(payload) < stateRecord {
			return nil, nil, fmt.Errorf("%w: truncated device state record", ErrCorrupt)
		}
		length, from := uint64(binary.BigEndian.Uint32(payload)), uint64(binary.BigEndian.Uint32(payload[4:]))
		payload = payload[stateRecord:]
		source, follows := old, from == newData
		if follows {
			source, from = payload, 0
		}
		if from+length > uint64(len(source)) || uint64(at)+length > maxDeviceState {
			return nil, nil, fmt.Errorf("%w: %d bytes of device state at offset %d, of %d", ErrCorrupt, length, from, len(source))
		}
		end := at + int(length)
		if follows || from != uint64(at) {
			out = slices.Grow(out, max(0, end-len(out)))[:max(end, len(out))]
			copy(out[at:end], source[from:])
			differ = appendSpan(differ, at, end)
		}
		if at = end; follows {
			payload = payload[length:]
		}
	}
	return out[:at], differ, nil
}
