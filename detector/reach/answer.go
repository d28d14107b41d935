package reach

import (
	"crypto/hmac"
	"crypto/sha256"
	"slices"
)

// Is reports whether a datagram is a probe.
func Is(datagram []byte) bool {
	return len(datagram) >= messageLength && string(datagram[:len(probeMagic)]) == probeMagic
}

// Answer returns the reply to a probe, or nil if the datagram is not an authentic probe. The datagram may be truncated
// after its first 42 bytes.
func Answer(datagram, key []byte) []byte {
	if !Is(datagram) || !authentic(datagram, key) {
		return nil
	}
	return appendMAC(append([]byte(replyMagic), datagram[len(probeMagic):macOffset]...), key)
}

func appendMAC(b, key []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(b)
	return append(b, h.Sum(nil)[:macLength]...)
}

func authentic(b, key []byte) bool {
	return len(b) >= messageLength && hmac.Equal(b[:messageLength], appendMAC(slices.Clone(b[:macOffset]), key))
}
