package input

import (
	"slices"

	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
)

// xfrmSocket sends the requests that package netlink lacks. It is the policyTable of the sub-policies.
type xfrmSocket struct{ *nl.SocketHandle }

func openXfrm() (xfrmSocket, error) {
	s, err := nl.GetNetlinkSocketAt(netns.None(), netns.None(), unix.NETLINK_XFRM)
	if err == nil {
		err = s.SetReceiveTimeout(new(unix.NsecToTimeval(int64(rtnl.Timeout))))
	}
	return xfrmSocket{&nl.SocketHandle{Socket: s}}, err
}

func (s xfrmSocket) request(kind, flags int, parts ...[]byte) ([]byte, error) {
	r := nl.NewNetlinkRequest(kind, flags)
	r.Sockets = map[int]*nl.SocketHandle{unix.NETLINK_XFRM: s.SocketHandle}
	var err error
	if r.Pid, err = s.Socket.GetPid(); err != nil { // The reply to XFRM_MSG_GETAE is addressed to this field.
		return nil, err
	}
	r.AddRawData(slices.Concat(parts...))
	replies, err := r.Execute(unix.NETLINK_XFRM, 0)
	return slices.Concat(replies...), err
}
