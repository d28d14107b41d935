package core

import "testing"

func TestDescribePart(t *testing.T) {
	for want, part := range map[string]Part{
		"the network br0 on h1 (eth1) has failed: no link": {Kind: NetworkPart, Name: "br0", Device: "eth1", Health: HealthFailed, Cause: "no link"},
		"the storage /dev/sdb on h1 could not be examined": {Kind: StoragePart, Name: "/dev/sdb", Device: "/dev/sdb", Health: HealthUnknown},
		"the disk with hamgr's state in /v on h1 is full":  {Kind: StatePart, Name: "/v", Health: HealthFull},
	} {
		if got := part.Describe("h1"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
