package hook

import (
	"errors"
	"fmt"
	"hash/fnv"
	"os"

	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Kernel is what the packages above, which others may import, call the connection.
type Kernel = *rtnl.Handle

// EachTap does something for all taps, also after an error. A tap that is gone, or cannot be looked at, is nil.
func EachTap(dial rtnl.Opener, taps []string, do func(h *rtnl.Handle, name string, t *Tap) error) error {
	h, err := dial()
	if err != nil {
		return err
	}
	defer h.Close()
	return Each(taps, func(name string) error {
		t, err := Left(h, name)
		return errors.Join(err, do(h, name, t))
	})
}

// Each does something for all, also after an error of one.
func Each[T any](all []T, do func(T) error) error {
	var errs []error
	for _, one := range all {
		errs = append(errs, do(one))
	}
	return errors.Join(errs...)
}

// DeviceName makes the name of a device of ours for a tap: one for each tap of this host, and not longer
// than IFNAMSIZ. The prefix has at most 7 octets.
func DeviceName(prefix, tap string) string {
	f := fnv.New32a()
	f.Write([]byte(tap))
	return fmt.Sprintf("%s%08x", prefix, f.Sum32())
}

// IsGone says whether an error only means that the device does not exist.
func IsGone(err error) bool {
	return errors.Is(err, unix.ENODEV) || errors.As(err, &netlink.LinkNotFoundError{})
}

// IgnoreGone returns err, unless it only means that the device does not exist.
func IgnoreGone(err error) error {
	if IsGone(err) {
		return nil
	}
	return err
}

// addrGenNone is IN6_ADDR_GEN_MODE_NONE (include/uapi/linux/if_link.h).
const addrGenNone = 1

// Quiet keeps the kernel from sending packets of its own on a device of ours: without IPv6 addresses there
// are no solicitations or reports. Call it before the device is up, in its namespace.
func Quiet(h *rtnl.Handle, l netlink.Link) error {
	conf := "/proc/sys/net/ipv6/conf/" + l.Attrs().Name
	if _, err := os.Stat(conf); os.IsNotExist(err) {
		return nil // a kernel without IPv6
	}
	err := os.WriteFile(conf+"/disable_ipv6", []byte("1"), 0)
	if err == nil {
		return nil
	}
	// /proc/sys is read-only in many containers; netlink is not.
	if e := h.LinkSetIP6AddrGenMode(l, addrGenNone); e != nil {
		return fmt.Errorf("keep IPv6 off %s: %w (and %w)", l.Attrs().Name, err, e)
	}
	return nil
}
