package input

import (
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// A kernel without nftables for IP cannot have a guard. The IPsec policies then go into the table of sub-policies,
// which IPsec daemons do not flush, and the kernel drops the copies while the state is missing. That is not the
// default, because some distributions lack that table, and because the host's own policies apply on top of it.

// policyTable is one of the kernel's two tables of IPsec policies. An rtnl.Handle is the main one.
type policyTable interface {
	XfrmPolicyAdd(*netlink.XfrmPolicy) error
	XfrmPolicyDel(*netlink.XfrmPolicy) error
}

// subPolicyType is a struct xfrm_userpolicy_type with XFRM_POLICY_TYPE_SUB.
var subPolicyType = nl.NewRtAttr(nl.XFRMA_POLICY_TYPE, []byte{1, 0, 0, 0, 0, 0}).Serialize()

func (s xfrmSocket) XfrmPolicyAdd(p *netlink.XfrmPolicy) error {
	const anyAlgorithm = ^uint32(0)
	policy, t := nl.XfrmUserpolicyInfo{Sel: selectorOf(p), Priority: uint32(p.Priority), Dir: uint8(p.Dir)}, p.Tmpls[0]
	template := nl.XfrmUserTmpl{
		XfrmId: nl.XfrmId{Spi: nl.Swap32(uint32(t.Spi)), Proto: uint8(t.Proto)}, Family: policy.Sel.Family,
		Reqid: uint32(t.Reqid), Mode: uint8(t.Mode), Aalgos: anyAlgorithm, Ealgos: anyAlgorithm, Calgos: anyAlgorithm,
	}
	template.XfrmId.Daddr.FromIP(t.Dst)
	template.Saddr.FromIP(t.Src)
	_, err := s.request(nl.XFRM_MSG_NEWPOLICY, unix.NLM_F_ACK,
		policy.Serialize(), nl.NewRtAttr(nl.XFRMA_TMPL, template.Serialize()).Serialize(), subPolicyType)
	return err
}

func (s xfrmSocket) XfrmPolicyDel(p *netlink.XfrmPolicy) error {
	id := nl.XfrmUserpolicyId{Sel: selectorOf(p), Dir: uint8(p.Dir)}
	_, err := s.request(nl.XFRM_MSG_DELPOLICY, unix.NLM_F_ACK, id.Serialize(), subPolicyType)
	return err
}

func selectorOf(p *netlink.XfrmPolicy) nl.XfrmSelector {
	bits, _ := p.Dst.Mask.Size()
	s := nl.XfrmSelector{
		Family: uint16(nl.GetIPFamily(p.Dst.IP)), PrefixlenD: uint8(bits), Proto: uint8(p.Proto),
		Sport: nl.Swap16(uint16(p.SrcPort)), SportMask: 0xffff, Dport: nl.Swap16(uint16(p.DstPort)), DportMask: 0xffff,
	}
	s.Daddr.FromIP(p.Dst.IP)
	return s
}
