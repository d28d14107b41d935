package bridge

import (
	"encoding/binary"
	"net"
)

// Frame returns a vnet header and an Ethernet header, followed by a sequence number. Nothing on its path parses the
// payload.
func Frame(src, dst net.HardwareAddr, etherType uint16, seq uint32, size int) []byte {
	p := make([]byte, VnetHeader, VnetHeader+max(size, 60))
	p = append(append(p, dst...), src...)
	p = binary.BigEndian.AppendUint16(p, etherType)
	p = binary.BigEndian.AppendUint32(p, seq)
	return p[:cap(p)]
}
