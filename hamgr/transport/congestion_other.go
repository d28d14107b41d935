//go:build !linux

package transport

// congestion does nothing on this platform. Only nodes need it, and they run on Linux.
type congestion struct{}

func (*Endpoint) chooseControl(*wide) {}
