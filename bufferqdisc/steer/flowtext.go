package steer

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"
)

// This file defines the text in which hosts send flows to each other.

// errMalformedFlow means that a text was not written by MarshalText.
var errMalformedFlow = errors.New("not a known flow")

const isIP6 = 1 << 3 // shares a byte with the flags closed and byGuest

// MarshalText encodes the flow in base64. The fields are one byte for the flags and the slot, the protocol, both
// addresses, both ports, the idle time in milliseconds and the age in seconds.
func (k Known) MarshalText() ([]byte, error) {
	head := k.flags() | k.Slot<<4
	if k.Ends[0].Addr().Is6() {
		head |= isIP6
	}
	b := append(make([]byte, 0, 64), head, k.Proto)
	for _, e := range k.Ends {
		b = append(b, e.Addr().AsSlice()...)
	}
	for _, e := range k.Ends {
		b = binary.BigEndian.AppendUint16(b, e.Port())
	}
	b = binary.AppendUvarint(b, uint64(max(0, k.Idle.Milliseconds())))
	b = binary.AppendUvarint(b, uint64(max(0, k.Age/time.Second)))
	return base64.RawURLEncoding.AppendEncode(make([]byte, 0, 90), b), nil
}

// UnmarshalText decodes the output of MarshalText.
func (k *Known) UnmarshalText(text []byte) error {
	b, err := base64.RawURLEncoding.AppendDecode(make([]byte, 0, 64), text)
	if err != nil {
		return fmt.Errorf("%w: %w", errMalformedFlow, err)
	}
	size := 4
	if len(b) > 0 && b[0]&isIP6 != 0 {
		size = 16
	}
	if len(b) < 2+2*size+4 {
		return errMalformedFlow
	}

	*k = Known{Flow: Flow{Proto: b[1]}, Slot: b[0] >> 4, Closed: b[0]&closed != 0, ByGuest: b[0]&byGuest != 0}
	ports, rest := b[2+2*size:], b[2+2*size+4:]
	for i := range k.Ends {
		a, _ := netip.AddrFromSlice(b[2+i*size : 2+(i+1)*size])
		k.Ends[i] = netip.AddrPortFrom(a, binary.BigEndian.Uint16(ports[2*i:]))
	}

	idle, n := binary.Uvarint(rest)
	if n <= 0 {
		return errMalformedFlow
	}
	age, n2 := binary.Uvarint(rest[n:])
	if n2 <= 0 || n+n2 != len(rest) || idle > 1<<40 || age > 1<<32 {
		return errMalformedFlow
	}
	k.Idle, k.Age = time.Duration(idle)*time.Millisecond, time.Duration(age)*time.Second
	return nil
}
