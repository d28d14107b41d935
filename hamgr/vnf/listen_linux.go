package vnf

import (
	"strings"
	"syscall"
)

const ipv6Freebind = 78 // linux/in6.h

// allowNonLocalBind lets a socket bind to an address that this host does not have yet.
func allowNonLocalBind(network string, fd uintptr) error {
	if strings.HasSuffix(network, "6") {
		return syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, ipv6Freebind, 1)
	}
	return syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_FREEBIND, 1)
}
