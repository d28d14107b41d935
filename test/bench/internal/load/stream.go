package load

import (
	"encoding/binary"
	"math/rand/v2"
	"net"
)

// stream reads or writes until the connection fails. The data does not compress, and its odd period keeps a buffer in
// the guest from receiving the same content twice, which delta encoding would exploit.
func stream(conn net.Conn, move func(net.Conn, []byte) (int, error)) error {
	data := make([]byte, 128<<10)
	randomize(data)
	for {
		if _, err := move(conn, data[1:]); err != nil {
			return err
		}
	}
}

func randomize(data []byte) {
	for at := 0; at < len(data); at += 8 {
		binary.LittleEndian.PutUint64(data[at:], rand.Uint64())
	}
}
