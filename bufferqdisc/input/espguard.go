package input

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Without its IPsec policies, the kernel would send and accept copies in plain text, and IPsec daemons flush all
// policies when they restart. An nftables table therefore drops the copies that have not passed through IPsec. The
// table belongs to a netlink socket: no other process can change or flush it, and it disappears with the socket.

// Constants of linux/netfilter/nf_tables.h and linux/netfilter.h that package unix lacks.
const (
	nftTableOwner  = 2
	nftRouteIPsec  = 4
	nftMetaSecpath = 25
	nfDrop         = 0
)

// guard is the socket that owns such a table.
type guard struct{ socket int }

// newGuard drops unencrypted UDP datagrams for an address that have one of the ports at both ends.
func newGuard(name string, direction netlink.Dir, to netip.Addr, ports []uint16) (*guard, error) {
	family, destinationOffset := uint8(unix.NFPROTO_IPV6), uint32(24)
	if to.Is4() {
		family, destinationOffset = unix.NFPROTO_IPV4, 16
	}
	hook, loadEncrypted := uint32(unix.NF_INET_LOCAL_IN), nftLoad("meta", nftMetaSecpath)
	if direction == netlink.XFRM_DIR_OUT {
		hook, loadEncrypted = unix.NF_INET_LOCAL_OUT, nftLoad("rt", nftRouteIPsec)
	}

	const chain = "unencrypted"
	batch := [][]byte{
		nftCreate(unix.NFT_MSG_NEWTABLE, family,
			nftString(unix.NFTA_TABLE_NAME, name), nftNumber(unix.NFTA_TABLE_FLAGS, nftTableOwner)),
		nftCreate(unix.NFT_MSG_NEWCHAIN, family,
			nftString(unix.NFTA_CHAIN_TABLE, name), nftString(unix.NFTA_CHAIN_NAME, chain),
			nftNested(unix.NFTA_CHAIN_HOOK,
				nftNumber(unix.NFTA_HOOK_HOOKNUM, hook), nftNumber(unix.NFTA_HOOK_PRIORITY, 0))),
	}

	drop := nftExpression("immediate", nftNumber(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT),
		nftNested(unix.NFTA_IMMEDIATE_DATA,
			nftNested(unix.NFTA_DATA_VERDICT, nftNumber(unix.NFTA_VERDICT_CODE, nfDrop))))
	for _, port := range ports {
		batch = append(batch, nftCreate(unix.NFT_MSG_NEWRULE, family,
			nftString(unix.NFTA_RULE_TABLE, name), nftString(unix.NFTA_RULE_CHAIN, chain),
			nftNested(unix.NFTA_RULE_EXPRESSIONS,
				nftLoad("meta", unix.NFT_META_L4PROTO), nftEquals(unix.IPPROTO_UDP),
				nftMatch(unix.NFT_PAYLOAD_TRANSPORT_HEADER, 0, slices.Repeat(nl.BEUint16Attr(port), 2)),
				nftMatch(unix.NFT_PAYLOAD_NETWORK_HEADER, destinationOffset, to.AsSlice()),
				loadEncrypted, nftEquals(0), drop)))
	}

	const unsupported = "this kernel cannot block unencrypted packet copies (modprobe nf_tables): %w"
	socket, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_NETFILTER)
	if err != nil {
		return nil, fmt.Errorf(unsupported, err)
	}
	if err := nftCommit(socket, batch); err != nil {
		unix.Close(socket)
		return nil, fmt.Errorf(unsupported, err)
	}
	return &guard{socket}, nil
}

// close removes the table. It may be called on nil.
func (g *guard) close() error {
	if g == nil {
		return nil
	}
	return unix.Close(g.socket)
}
