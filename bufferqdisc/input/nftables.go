package input

import (
	"encoding/binary"
	"errors"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// nftCommit applies messages in one transaction. The kernel handles it during the write, and replies only to errors.
func nftCommit(socket int, messages [][]byte) error {
	begin, end := nftMessage(unix.NFNL_MSG_BATCH_BEGIN, 0, 0), nftMessage(unix.NFNL_MSG_BATCH_END, 0, 0)
	if _, err := unix.Write(socket, slices.Concat(begin, slices.Concat(messages...), end)); err != nil {
		return err
	}
	reply := make([]byte, unix.SizeofNlMsghdr+unix.SizeofNlMsgerr)
	if _, _, err := unix.Recvfrom(socket, reply, unix.MSG_DONTWAIT); errors.Is(err, unix.EAGAIN) {
		return nil
	} else if err != nil {
		return err
	}
	return syscall.Errno(-int32(binary.NativeEndian.Uint32(reply[unix.SizeofNlMsghdr:])))
}

func nftMessage(kind, flags int, family uint8, attributes ...[]byte) []byte {
	r := nl.NewNetlinkRequest(kind, flags)
	r.AddRawData([]byte{family, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}) // struct nfgenmsg
	r.AddRawData(slices.Concat(attributes...))
	return r.Serialize()
}

func nftCreate(kind int, family uint8, attributes ...[]byte) []byte {
	return nftMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, unix.NLM_F_CREATE, family, attributes...)
}

func nftString(kind int, s string) []byte {
	return nl.NewRtAttr(kind, nl.ZeroTerminated(s)).Serialize()
}
func nftNumber(kind int, n uint32) []byte { return nl.NewRtAttr(kind, nl.BEUint32Attr(n)).Serialize() }

func nftNested(kind int, attributes ...[]byte) []byte {
	return nl.NewRtAttr(kind|unix.NLA_F_NESTED, slices.Concat(attributes...)).Serialize()
}

func nftExpression(name string, attributes ...[]byte) []byte {
	return nftNested(unix.NFTA_LIST_ELEM,
		nftString(unix.NFTA_EXPR_NAME, name), nftNested(unix.NFTA_EXPR_DATA, attributes...))
}

// nftLoad loads a property of the packet ("meta") or its route ("rt"). Both expressions have the same attributes.
func nftLoad(name string, key uint32) []byte {
	return nftExpression(name, nftNumber(unix.NFTA_META_DREG, unix.NFT_REG_1), nftNumber(unix.NFTA_META_KEY, key))
}

// nftEquals compares the value that was loaded last.
func nftEquals(value ...byte) []byte {
	return nftExpression("cmp", nftNumber(unix.NFTA_CMP_SREG, unix.NFT_REG_1),
		nftNumber(unix.NFTA_CMP_OP, unix.NFT_CMP_EQ),
		nftNested(unix.NFTA_CMP_DATA, nl.NewRtAttr(unix.NFTA_DATA_VALUE, value).Serialize()))
}

// nftMatch compares a part of one of the packet's headers.
func nftMatch(header, offset uint32, value []byte) []byte {
	return append(nftExpression("payload", nftNumber(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1),
		nftNumber(unix.NFTA_PAYLOAD_BASE, header), nftNumber(unix.NFTA_PAYLOAD_OFFSET, offset),
		nftNumber(unix.NFTA_PAYLOAD_LEN, uint32(len(value)))), nftEquals(value...)...)
}
