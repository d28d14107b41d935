package plug

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/rtnl"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestProbeNeedsBothTheDeviceAndTheFilter(t *testing.T) {
	check.NeedRoot(t)
	for failing, want := range map[string]string{"LinkAdd": "modprobe ifb", "FilterAdd": "cls_u32 act_mirred"} {
		err := ProbeBy(func() (*rtnl.Handle, error) {
			h, err := rtnl.Open()
			if err != nil {
				return nil, err
			}
			h.Try = func(call func() error) error {
				if inject.Called() == failing {
					return inject.Err
				}
				if err := call(); !errors.Is(err, unix.ENOENT) { // This kernel may lack sch_plug.
					return err
				}
				return nil
			}
			return h, nil
		})
		if !errors.Is(err, ErrUnsupported) || !errors.Is(err, inject.Err) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want ErrUnsupported with %q", failing, err, want)
		}
	}
}
