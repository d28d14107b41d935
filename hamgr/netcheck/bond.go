package netcheck

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/rtnl"
)

const (
	// relearnTime allows for the driver to report a lost link, and for the switches to learn the new port.
	relearnTime = 100 * time.Millisecond
	// defaultMissedARPs is the value of arp_missed_max in kernels that do not have the option.
	defaultMissedARPs = 2
	// adviceStep is the unit to which the recommended timeout is rounded up.
	adviceStep = 100 * time.Millisecond
)

// CheckBonds compares the shortest heartbeat timeout with the time that the bonds below the cluster address need to
// switch links. If the host has no cluster address yet, it checks all bonds.
func CheckBonds(addr string, h config.Heartbeat) []apiv1.CheckResult {
	devices, err := devicesWith(addr)
	if err != nil {
		return []apiv1.CheckResult{unknownBond("bonds", err)}
	}
	return checkBonds(os.DirFS("/sys/class/net"), devices, h)
}

// devicesWith returns the network devices that have an address, or all devices if none has it.
func devicesWith(addr string) (names []string, err error) {
	links, err := rtnl.LinkList()
	if err != nil {
		return nil, err
	}
	addrs, err := rtnl.AddrList(nil)
	if err != nil {
		return nil, err
	}
	owners := map[int]bool{}
	for _, a := range addrs {
		if a.IP.Equal(net.ParseIP(addr)) {
			owners[a.LinkIndex] = true
		}
	}
	for _, l := range links {
		if len(owners) == 0 || owners[l.Attrs().Index] {
			names = append(names, l.Attrs().Name)
		}
	}
	return names, nil
}

// checkBonds returns a result for each bond among the devices and below them, for example below a VLAN or a bridge.
func checkBonds(sys fs.FS, devices []string, h config.Heartbeat) (rows []apiv1.CheckResult) {
	for i := 0; i < len(devices); i++ {
		entries, err := fs.ReadDir(sys, devices[i])
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A guest's tap can disappear at any time.
			rows = append(rows, unknownBond("bonds", err))
		}
		for _, e := range entries {
			if lower, ok := strings.CutPrefix(e.Name(), "lower_"); ok && !slices.Contains(devices, lower) {
				devices = append(devices, lower)
			} else if e.Name() == "bonding" {
				rows = append(rows, checkBond(sys, devices[i], h))
			}
		}
	}
	return rows
}

func checkBond(sys fs.FS, bond string, h config.Heartbeat) apiv1.CheckResult {
	r := apiv1.CheckResult{Name: "bond " + bond, OK: true}
	detection, err := linkDetectionTime(sys, bond)
	if err != nil {
		return unknownBond(r.Name, err)
	}
	if detection == 0 {
		r.Detail, r.Advice = "it does not monitor its links, so it cannot replace a failed one", "set miimon=100 on it"
		return r
	}
	// The last heartbeat before the outage and the first one after it can each be one interval away.
	silence := detection + relearnTime + 2*h.Interval
	timeout := detector.Config{Interval: h.Interval, Timeout: h.Timeout, MinTimeout: h.MinTimeout}.ShortestTimeout()
	r.Detail = fmt.Sprintf("a link failure can interrupt heartbeats for %v, and a failover can start after %v",
		silence, timeout)
	if timeout < silence {
		recommended := (silence + min(silence, time.Second) + adviceStep - 1).Truncate(adviceStep)
		r.Advice = fmt.Sprintf("on one node at a time, set heartbeat: {min_timeout: %v}%s", recommended, config.InFile)
	}
	return r
}

// linkDetectionTime returns how long a bond can take to give up a failed link, or 0 if it does not monitor its links.
// The options are described in the kernel's Documentation/networking/bonding.rst.
func linkDetectionTime(sys fs.FS, bond string) (time.Duration, error) {
	options := map[string]int{"arp_missed_max": defaultMissedARPs}
	for _, name := range []string{"miimon", "downdelay", "arp_interval", "arp_missed_max"} {
		text, err := fs.ReadFile(sys, path.Join(bond, "bonding", name))
		if _, optional := options[name]; optional && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		options[name], err = strconv.Atoi(strings.TrimSpace(string(text)))
		if err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
	}
	// The ARP monitor allows half an interval more than arp_missed_max, and acts at its next run.
	ms := options["arp_interval"] * (options["arp_missed_max"] + 2)
	if options["miimon"] > 0 {
		ms = options["miimon"] + options["downdelay"]
	}
	return time.Duration(ms) * time.Millisecond, nil
}

func unknownBond(name string, err error) apiv1.CheckResult {
	return apiv1.CheckResult{Name: name, OK: true, Unknown: true, Detail: "cannot read the settings: " + err.Error()}
}
