package nbd

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The handshake's numbers.
const (
	greeting   = "NBDMAGICIHAVEOPT"
	optMagic   = 0x49484156454f5054 // IHAVEOPT
	replyMagic = 0x3e889045565a9

	fixedNewstyle = 1 << 0 // of the server's and the client's flags
	noZeroes      = 1 << 1

	optAbort = 2
	optInfo  = 6
	optGo    = 7

	replyAck         = 1
	replyInfo        = 3
	replyUnsupported = 1<<31 | 1

	infoExport    = 0
	infoBlockSize = 3
	maxOption     = 64 << 10 // bytes; QEMU's are far shorter

	// There are flags; FUA, TRIM and WRITE_ZEROES work. FLUSH is not offered, although it works: QEMU would ask for it each time that it stops the guest,
	// and there is nothing to flush. A guest's own flush goes to its disk on this host, and never came here.
	exportFlags = 1<<0 | 1<<3 | 1<<5 | 1<<6
)

var be = binary.BigEndian

// errAborted is the end of a client that only asked.
var errAborted = errors.New("nbd: the client has ended the handshake")

// handshake answers options until the client begins to write. There is one export, whatever its name.
func (s *server) handshake() error {
	return s.negotiate(func(option uint32, _ []byte) (done bool, err error) {
		if option != optInfo && option != optGo { // structured replies, block status, TLS: the client does without
			return false, s.answer(option, replyUnsupported, nil)
		}
		return option == optGo, s.describe(option, s.size, exportFlags)
	})
}

// negotiate greets the client, and has take answer its options until that is done.
func (s *server) negotiate(take func(option uint32, data []byte) (done bool, err error)) error {
	if _, err := s.conn.Write(be.AppendUint16([]byte(greeting), fixedNewstyle|noZeroes)); err != nil {
		return err
	}
	var flags [4]byte
	if _, err := io.ReadFull(s.in, flags[:]); err != nil {
		return err
	}
	if be.Uint32(flags[:])&^(fixedNewstyle|noZeroes) != 0 {
		return fmt.Errorf("nbd: the client has unknown flags, %#x", flags)
	}
	for {
		option, data, err := s.option()
		if err != nil {
			return err
		}
		if option == optAbort {
			return errors.Join(s.answer(option, replyAck, nil), errAborted)
		}
		if done, err := take(option, data); done || err != nil {
			return err
		}
	}
}

// option reads one option.
func (s *server) option() (option uint32, data []byte, err error) {
	var h [16]byte
	if _, err := io.ReadFull(s.in, h[:]); err != nil {
		return 0, nil, err
	}
	if be.Uint64(h[:]) != optMagic {
		return 0, nil, fmt.Errorf("nbd: an option begins with %x", h[:8])
	}
	n := be.Uint32(h[12:])
	if n > maxOption {
		return 0, nil, fmt.Errorf("nbd: an option of %d bytes, at most %d are possible", n, maxOption)
	}
	data = make([]byte, n)
	_, err = io.ReadFull(s.in, data)
	return be.Uint32(h[8:]), data, err
}

func (s *server) describe(option uint32, size uint64, flags uint16) error {
	export := be.AppendUint16(be.AppendUint64(be.AppendUint16(nil, infoExport), size), flags)
	sizes := be.AppendUint16(nil, infoBlockSize)
	for _, n := range []uint32{1, 4096, maxRequest} { // smallest, best, largest
		sizes = be.AppendUint32(sizes, n)
	}
	return errors.Join(s.answer(option, replyInfo, export), s.answer(option, replyInfo, sizes), s.answer(option, replyAck, nil))
}

func (s *server) answer(option, reply uint32, data []byte) error {
	b := be.AppendUint64(nil, replyMagic)
	for _, n := range []uint32{option, reply, uint32(len(data))} {
		b = be.AppendUint32(b, n)
	}
	_, err := s.conn.Write(append(b, data...))
	return err
}
