package vnf

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"time"
)

// A record is the size of its body (4 bytes), its kind (1) and its body. Records are counted, not numbered. All numbers are
// little-endian.
const (
	recordHello   byte = iota // JSON, see hello: all tables are empty from here
	recordCopied              // the backup has all entries
	recordNothing             // asks for an acknowledgement
	recordChanges             // for each change: table, put or delete, key, value
	recordPacket              // time (8), seed (8), number of changes (4), the CRC-32 of each (4), packet

	recordWelcome // JSON, see welcome; this one and the next ones come from the backup
	recordHas     // the number of records that the backup has (8)
	recordRefused // JSON, see refusal
)

const (
	protocol   = 1
	headSize   = 5
	packetSize = 20
	maxRecord  = 16 << 20
)

type hello struct {
	Protocol   int
	Generation uint64
	Lease      time.Duration
	Version    string
	Records    uint64 // this one included
	Tables     []schema
}

type welcome struct {
	Replay bool // the backup could handle packets again
}

// refusal is why a backup does not take a log. If it has a newer generation, the master is none any more.
type refusal struct {
	Reason     string
	Generation uint64
	Early      bool // the order for the backup may be about to come
}

func (r *refusal) Error() string { return r.Reason }

func refuse(format string, a ...any) *refusal { return &refusal{Reason: fmt.Sprintf(format, a...)} }

func appendRecord(to []byte, kind byte, body []byte) []byte {
	return append(append(binary.LittleEndian.AppendUint32(to, uint32(len(body))), kind), body...)
}

func jsonRecord(kind byte, v any) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		panic(err) // these types always can
	}
	return appendRecord(nil, kind, body)
}

// appendPacket writes a turn as the packet that has caused it.
func appendPacket(to []byte, t *turn, seed uint64, packet []byte) []byte {
	to = append(binary.LittleEndian.AppendUint32(to, uint32(packetSize+4*len(t.ends)+len(packet))), recordPacket)
	to = binary.LittleEndian.AppendUint64(to, uint64(t.time))
	to = binary.LittleEndian.AppendUint64(to, seed)
	to = binary.LittleEndian.AppendUint32(to, uint32(len(t.ends)))
	for i := range t.ends {
		to = binary.LittleEndian.AppendUint32(to, crc32.ChecksumIEEE(t.change(i)))
	}
	return append(to, packet...)
}

// records reads a log.
type records struct {
	from *bufio.Reader
	body []byte
}

func readRecords(from io.Reader) *records { return &records{from: bufio.NewReaderSize(from, 64<<10)} }

// next is valid until it is called again.
func (r *records) next() (kind byte, body []byte, err error) {
	head, err := r.from.Peek(headSize)
	if err != nil {
		return 0, nil, err
	}
	size, kind := int(binary.LittleEndian.Uint32(head)), head[4]
	if size > maxRecord {
		return 0, nil, fmt.Errorf("invalid log record size of %d bytes", size)
	}
	_, _ = r.from.Discard(headSize)
	if cap(r.body) < size {
		r.body = make([]byte, size)
	}
	r.body = r.body[:size]
	_, err = io.ReadFull(r.from, r.body)
	return kind, r.body, err
}

// more says that the next record has arrived as a whole.
func (r *records) more() bool {
	if r.from.Buffered() < headSize {
		return false
	}
	head, _ := r.from.Peek(headSize)
	return r.from.Buffered()-headSize >= int(binary.LittleEndian.Uint32(head))
}
