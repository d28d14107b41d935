package input

import (
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
)

func FuzzParseTCP(f *testing.F) {
	for _, kind := range []uint16{unix.ETH_P_IP, unix.ETH_P_IPV6} {
		frame := make([]byte, 80)
		binary.BigEndian.PutUint16(frame[12:], kind)
		if frame[14], frame[23] = 0x45, unix.IPPROTO_TCP; kind == unix.ETH_P_IPV6 {
			frame[20] = unix.IPPROTO_TCP
		}
		f.Add(frame)
		f.Add(frame[:50])
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		c, flags, ok := parseTCP(frame[:len(frame):len(frame)])
		if ok != c[0].IsValid() || c[0].Addr().BitLen() != c[1].Addr().BitLen() {
			t.Fatalf("got %v and %t, want two addresses of one family, or none", c, ok)
		}
		if longer, same, _ := parseTCP(append(frame, 0xff)); ok && (longer != c || same != flags) {
			t.Fatalf("got %v with a longer payload, want %v", longer, c)
		}
	})
}
