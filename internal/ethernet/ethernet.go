// Package ethernet builds Ethernet frames with gopacket.
package ethernet

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/gopacket/gopacket"
	"github.com/gopacket/gopacket/layers"
)

const headerSize = 14

// Frame serializes an Ethernet header and its payload layers, and computes their lengths and checksums. Unlike
// gopacket, it does not pad a short frame to 60 bytes. The driver of a device that needs padding adds it.
func Frame(header layers.Ethernet, payload ...gopacket.SerializableLayer) ([]byte, error) {
	buf := gopacket.NewSerializeBuffer()
	options := gopacket.SerializeOptions{FixLengths: true, ComputeChecksums: true}
	if err := gopacket.SerializeLayers(buf, options, payload...); err != nil {
		return nil, fmt.Errorf("build %v packet: %w", header.EthernetType, err)
	}
	size := headerSize + len(buf.Bytes())
	if err := header.SerializeTo(buf, options); err != nil {
		return nil, fmt.Errorf("build Ethernet header: %w", err)
	}
	return buf.Bytes()[:size], nil
}

// InVLAN returns a copy of a frame with an IEEE 802.1Q tag, or the frame itself if vlan is 0.
func InVLAN(frame []byte, vlan int) []byte {
	if vlan == 0 {
		return frame
	}
	const at = headerSize - 2
	return slices.Concat(frame[:at], []byte{0x81, 0, byte(vlan >> 8), byte(vlan)}, frame[at:])
}

// ARPRequest returns a broadcast frame in which the sender, with the given MAC and IPv4 address, asks for target.
func ARPRequest(mac net.HardwareAddr, sender, target netip.Addr) ([]byte, error) {
	header := layers.Ethernet{SrcMAC: mac, DstMAC: layers.EthernetBroadcast, EthernetType: layers.EthernetTypeARP}
	return Frame(header, &layers.ARP{
		AddrType: layers.LinkTypeEthernet, Protocol: layers.EthernetTypeIPv4, Operation: layers.ARPRequest,
		SourceHwAddress: mac, SourceProtAddress: sender.AsSlice(),
		DstHwAddress: make([]byte, len(mac)), DstProtAddress: target.AsSlice(),
	})
}
