package standby

import (
	"testing"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
)

func TestParametersOfDiskLimits(t *testing.T) {
	tree, err := guestxml.ReadTree("<iotune><read_iops_sec>90</read_iops_sec><group_name>slow</group_name></iotune>")
	must(t, err)
	if p := ioTuneParameters(tree.Element); p.ReadIopsSec != 90 || p.GroupName != "slow" || !p.GroupNameSet || !p.WriteIopsSecSet {
		t.Errorf("got the limits %+v, want 90 reads per second in the group slow", p)
	}
}

func TestRemovedDiskLimitsIncludeTheirBursts(t *testing.T) {
	p := ioTuneParameters(nil)
	if !p.TotalBytesSecMaxSet || !p.TotalIopsSecMaxSet || !p.TotalBytesSecMaxLengthSet || !p.TotalIopsSecMaxLengthSet ||
		!p.SizeIopsSecSet || p.GroupNameSet {
		t.Errorf("got the limits %+v, want zeroes for all bursts and the size, and no group", p)
	}
}
