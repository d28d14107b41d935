package wire

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"
)

func TestPackedFirmware(t *testing.T) {
	for _, f := range []*Firmware{nil, {Variables: bytes.Repeat([]byte{0xff}, 528<<10), TPM: []byte("keys")}} {
		packed, err := f.Pack()
		got, unpackErr := packed.Unpack()
		if err != nil || unpackErr != nil || !reflect.DeepEqual(got, f) || len(packed) > 8<<10 {
			t.Errorf("got other content or %d bytes (%v, %v), want the same content in at most 8 KiB",
				len(packed), err, unpackErr)
		}
	}
	noise := make([]byte, 1<<20)
	rand.NewChaCha8([32]byte{}).Read(noise)
	if _, err := (&Firmware{TPM: noise}).Pack(); err == nil {
		t.Error("got no error for a state that fits into no request")
	}
}

func FuzzUnpackFirmware(f *testing.F) {
	packed, _ := (&Firmware{TPM: []byte("keys")}).Pack()
	f.Add(string(packed))
	f.Add(string(packed[:len(packed)-8]))
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := PackedFirmware(text).Unpack(); got != nil && err != nil {
			t.Errorf("got both a state and %v", err)
		}
	})
}
