package vnf

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"time"
)

// The kinds of log records. A record consists of the size of its body (4 bytes), its kind (1 byte) and the body.
// Records carry no sequence numbers; both instances count them. All numbers are little-endian.
const (
	recordHello   byte = iota // hello in JSON; the backup clears its tables
	recordCopied              // the initial sync is complete
	recordPing                // requests an acknowledgement
	recordChanges             // a sequence of table changes
	recordPacket              // time (8), seed (8), number of changes (4), the CRC-32 of each (4), packet

	// The backup sends these.
	recordWelcome // welcome in JSON
	recordAck     // the number of records that the backup has applied (8)
	recordRefused // refusal in JSON
)

const (
	protocolVersion  = 1
	recordHeaderSize = 5
	packetHeaderSize = 20
	maxRecord        = 16 << 20
)

// hello is the master's first record.
type hello struct {
	Protocol   int
	Generation uint64
	Lease      time.Duration
	Version    string
	Records    uint64 // the number of this record
	Tables     []schema
}

// welcome is the backup's reply to an accepted hello.
type welcome struct {
	Replay bool // the backup can replay packets
}

// refusal says why a backup rejects a log. If its Generation is newer than the master's, the master must stop.
type refusal struct {
	Reason     string
	Generation uint64
	Early      bool // the backup may not have received its order yet, so a retry can succeed
}

func (r *refusal) Error() string { return r.Reason }

func refuse(format string, a ...any) *refusal { return &refusal{Reason: fmt.Sprintf(format, a...)} }

func appendRecord(to []byte, kind byte, body []byte) []byte {
	return append(append(binary.LittleEndian.AppendUint32(to, uint32(len(body))), kind), body...)
}

func jsonRecord(kind byte, v any) []byte {
	body, err := json.Marshal(v)
	if err != nil {
		panic(err) // cannot happen for the types above
	}
	return appendRecord(nil, kind, body)
}

// appendPacket appends a recordPacket for a turn.
func appendPacket(to []byte, t *turn, seed uint64, packet []byte) []byte {
	size := packetHeaderSize + 4*len(t.ends) + len(packet)
	to = append(binary.LittleEndian.AppendUint32(to, uint32(size)), recordPacket)
	to = binary.LittleEndian.AppendUint64(to, uint64(t.time))
	to = binary.LittleEndian.AppendUint64(to, seed)
	to = binary.LittleEndian.AppendUint32(to, uint32(len(t.ends)))
	for i := range t.ends {
		to = binary.LittleEndian.AppendUint32(to, crc32.ChecksumIEEE(t.change(i)))
	}
	return append(to, packet...)
}
