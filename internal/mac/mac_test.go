package mac

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"testing"
)

func TestEarlierCallsDoNotAffectTheResult(t *testing.T) {
	key := make([]byte, 1) // The caller changes its key in place.
	for i, k := range []byte{0, 0, 1, 1, 0, 2, 2, 2} {
		key[0] = k
		message := bytes.Repeat([]byte{byte(i)}, 20*i)
		fresh := hmac.New(sha256.New, key)
		fresh.Write(message)
		if got, want := Append([]byte("out"), key, message), fresh.Sum([]byte("out")); !bytes.Equal(got, want) {
			t.Errorf("call %d: got %x, want %x", i, got, want)
		}
	}
}

// The limit is not zero, because the race detector makes a pool drop a quarter of its values.
func TestInstancesAreReused(t *testing.T) {
	out, key := make([]byte, 0, sha256.Size), make([]byte, 1)
	sameKey := testing.AllocsPerRun(1000, func() { Append(out, key, nil) })
	newKeys := testing.AllocsPerRun(1000, func() { key[0]++; Append(out, key, nil) })
	if sameKey > newKeys/2 {
		t.Errorf("got %.0f allocations with one key and %.0f with changing keys, want at most half", sameKey, newKeys)
	}
}
