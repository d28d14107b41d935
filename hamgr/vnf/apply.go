package vnf

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
)

// apply applies one record from the connection c, and returns its number.
func (f *Function) apply(c net.Conn, kind byte, body []byte) (last uint64, err error) {
	f.enter()
	defer f.leave()
	if f.masterConn != c {
		return 0, net.ErrClosed
	}
	f.lastRecordAt = f.out.now()
	switch kind {
	case recordPing:
	case recordCopied:
		f.partial, f.completeGen = false, f.order.Generation
	case recordChanges:
		err = f.applyChanges(body)
	case recordPacket:
		err = f.replayPacket(body)
	default:
		err = refuse("record %d of the log has the unknown kind %d", f.last+1, kind)
	}
	if err != nil {
		return 0, err
	}
	f.last++
	if f.config.Room > 0 {
		if _, size := f.size(); size > f.config.Room {
			return 0, refuse("the entries need %d bytes, but this side is limited to %d (vnf.Config.Room)",
				size, f.config.Room)
		}
	}
	return f.last, nil
}

func (f *Function) applyChanges(b []byte) (err error) {
	for len(b) > 0 && err == nil {
		if len(b) < 2 || int(b[0]) >= len(f.decoders) {
			return refuse("record %d of the log: %v", f.last+1, errShort)
		}
		b, err = f.decoders[b[0]](b[1], b[2:], f.last+1)
	}
	if err != nil {
		return refuse("record %d of the log: %v", f.last+1, err)
	}
	return nil
}

// replayPacket runs the handler on a logged packet, and compares the changes with the master's. If they differ, the
// record is never acknowledged, so no client sees the master's result.
func (f *Function) replayPacket(b []byte) error {
	if len(b) < packetHeaderSize || f.handler == nil {
		return refuse("record %d of the log: %v", f.last+1, errShort)
	}
	sums := b[packetHeaderSize:]
	n := int(binary.LittleEndian.Uint32(b[16:]))
	if n > len(sums)/4 {
		return refuse("record %d of the log: %v", f.last+1, errShort)
	}

	sums, packet := sums[:4*n], sums[4*n:]
	t := f.begin(int64(binary.LittleEndian.Uint64(b)), binary.LittleEndian.Uint64(b[8:]))
	t.replaying = true
	f.handler.Packet(t, packet)
	t.end()
	t.replaying = false
	const cause = "replaying a packet gave a different result: %s. " +
		"Does the handler depend on anything besides its packet, its turn and the tables? Use vnf.Check to find out"
	for i := range t.ends {
		if 4*i == len(sums) || crc32.ChecksumIEEE(t.change(i)) != binary.LittleEndian.Uint32(sums[4*i:]) {
			return refuse(cause, f.describe(t.change(i))+" differs from the master")
		}
	}

	if n > len(t.ends) {
		return refuse(cause, fmt.Sprintf("the master changed %d entries, but this side changed %d", n, len(t.ends)))
	}
	return nil
}

func (f *Function) describe(change []byte) string {
	return f.tables[change[0]].describe(change[1], change[2:])
}
