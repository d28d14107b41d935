package vnf

import "syscall"

// allowNonLocalBind lets a socket bind to an address that this host does not have yet. The option also applies to IPv6.
func allowNonLocalBind(fd uintptr) error {
	return syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IP, syscall.IP_FREEBIND, 1)
}
