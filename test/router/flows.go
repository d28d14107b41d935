package router

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Flow identifies one of a client's flows.
type Flow struct {
	Proto string // tcp or udp
	Port  uint16 // the client's
}

// Flows returns the flows that a router tracks.
func (r *Router) Flows() (list []Flow, err error) {
	var text []byte
	err = r.Do(func() error {
		text, err = os.ReadFile("/proc/thread-self/net/nf_conntrack")
		return err
	})
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		if len(f) < 3 || f[2] != "tcp" && f[2] != "udp" {
			continue
		}
		one := Flow{Proto: f[2]}
		_, port, _ := strings.Cut(line, "sport=") // The first source port is the initiator's.
		if _, err := fmt.Sscan(port, &one.Port); err != nil {
			return nil, fmt.Errorf("%q: %w", line, err)
		}
		list = append(list, one)
	}
	return list, err
}

// Excuse tells the router of flows whose state was lost. It drops their packets without counting them as errors.
func (r *Router) Excuse(flows []Flow) error {
	if len(flows) == 0 {
		return nil
	}
	var b strings.Builder
	for _, f := range flows {
		fmt.Fprintf(&b, "%s . %d, ", f.Proto, f.Port)
	}
	return r.Do(func() error {
		return nft("add element inet f excused { " + strings.TrimSuffix(b.String(), ", ") + " }")
	})
}

// Stateless returns how many packets of unknown flows the router has dropped, apart from excused ones. It also lists
// those flows by protocol and ports.
func (r *Router) Stateless() (count int, which string, err error) {
	err = r.Do(func() error {
		out, err := exec.Command("nft", "list", "table", "inet", "f").CombinedOutput()
		if err != nil {
			return fmt.Errorf("nft: %w: %s", err, out)
		}
		_, rest, _ := strings.Cut(string(out), "counter stateless {")
		_, rest, _ = strings.Cut(rest, "packets ")
		_, which, _ = strings.Cut(rest, "set which {")
		_, which, _ = strings.Cut(which, "elements = {")
		which, _, _ = strings.Cut(which, "}")
		_, err = fmt.Sscan(rest, &count)
		return err
	})
	return count, strings.Join(strings.Fields(which), " "), err
}
