// Package mac authenticates small datagrams. A daemon handles hundreds of them a second, and setting up an HMAC costs
// more than applying it to one, so the instances are reused.
package mac

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"hash"
	"sync"
)

// keyed is an HMAC in its initial state.
type keyed struct {
	hash.Hash
	key []byte
}

// unused holds *keyed values. A daemon has only one key, so those with another one are simply dropped.
var unused sync.Pool

// Append appends the HMAC-SHA-256 of a message to out. It is safe for concurrent use.
func Append(out, key, message []byte) []byte {
	h, _ := unused.Get().(*keyed)
	if h == nil || !hmac.Equal(h.key, key) {
		h = &keyed{hmac.New(sha256.New, key), bytes.Clone(key)}
	}
	h.Write(message)
	out = h.Sum(out)
	h.Reset()
	unused.Put(h)
	return out
}
