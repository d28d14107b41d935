package netcheck

import (
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
)

// bonded returns /sys/class/net with br0 on a VLAN on bond0, and an unrelated bond1.
func bonded(options string) fstest.MapFS {
	sys := fstest.MapFS{
		"br0/lower_vlan5": {}, "br0/lower_gone": {}, "vlan5/lower_bond0": {}, "bond1/bonding/miimon": {},
	}
	for option := range strings.FieldsSeq("miimon=0 downdelay=0 arp_interval=0 " + options) {
		name, value, _ := strings.Cut(option, "=")
		sys["bond0/bonding/"+name] = &fstest.MapFile{Data: []byte(value + "\n")}
	}
	return sys
}

func TestBondAdvice(t *testing.T) {
	for options, want := range map[string]time.Duration{
		"miimon=100":                        500 * time.Millisecond,
		"miimon=100 downdelay=200":          900 * time.Millisecond,
		"arp_interval=1000":                 5200 * time.Millisecond,
		"arp_interval=100 arp_missed_max=5": 1700 * time.Millisecond,
	} {
		h := config.Default().Heartbeat
		rows := checkBonds(bonded(options), []string{"br0"}, h)
		if len(rows) != 1 || !rows[0].OK || !strings.Contains(rows[0].Advice, "{min_timeout: "+want.String()+"}") {
			t.Errorf("%s: got %+v, want a warning that recommends %v", options, rows, want)
		}
		h.MinTimeout = want
		if rows = checkBonds(bonded(options), []string{"br0", "bond0"}, h); len(rows) != 1 || rows[0].Advice != "" {
			t.Errorf("%s with the recommended value: got %+v, want one result without a warning", options, rows)
		}
	}
}

func TestBondWithoutUsableSettings(t *testing.T) {
	h := config.Default().Heartbeat
	if r := checkBond(bonded(""), "bond0", h); !strings.Contains(r.Advice, "miimon") {
		t.Errorf("no link monitoring: got %+v, want advice to set miimon", r)
	}
	if r := checkBond(bonded("miimon=?"), "bond0", h); !r.Unknown || !r.OK {
		t.Errorf("unreadable option: got %+v, want an unknown result", r)
	}
}
