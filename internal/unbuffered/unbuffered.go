// Package unbuffered parses the list of traffic that a guest may send without waiting for a checkpoint, and
// says what its owner gives up for that.
package unbuffered

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

const (
	// MaxRanges is the number of port ranges for which the kernel's filter has space.
	MaxRanges = 32
	maxLength = 1024 // bytes in the whole list
)

// Traffic selects packets that a guest sends. The zero value selects none.
type Traffic struct {
	// UDP lists source ports. A destination port would also match the guest's other replies, whenever a client or its
	// NAT happened to choose that port.
	UDP       []Ports
	BFD, VRRP bool
}

// Ports is a range of ports that includes both ends.
type Ports struct{ First, Last uint16 }

// Parse reads entries such as udp:5004, udp:10000-20000, bfd and vrrp. An entry may itself be a list with commas.
func Parse(list []string) (t Traffic, err error) {
	if len(list) == 0 {
		return t, nil
	}
	text := strings.Join(list, ",")
	if len(text) > maxLength {
		return t, fmt.Errorf("the list is longer than the limit of %d bytes", maxLength)
	}
	for entry := range strings.SplitSeq(text, ",") {
		if err := t.add(strings.ToLower(strings.Trim(entry, " "))); err != nil {
			return Traffic{}, fmt.Errorf("%.40q: %w", entry, err)
		}
	}
	return t, nil
}

func (t *Traffic) add(entry string) error {
	switch protocol, ports, _ := strings.Cut(entry, ":"); {
	case entry == "bfd":
		t.BFD = true
	case entry == "vrrp":
		t.VRRP = true
	case protocol == "udp":
		return t.addPorts(ports)
	case protocol == "tcp":
		return errors.New("TCP is always buffered, because a failover would break its connections otherwise")
	default:
		return errors.New("expected udp:PORT, udp:FIRST-LAST, bfd or vrrp")
	}
	return nil
}

func (t *Traffic) addPorts(text string) error {
	first, last, isRange := strings.Cut(text, "-")
	if !isRange {
		last = first
	}
	ports := Ports{parsePort(first), parsePort(last)}
	switch {
	case ports.First == 0 || ports.Last == 0:
		return errors.New("expected a port from 1 to 65535, or a range such as udp:10000-20000")
	case ports.First > ports.Last:
		return errors.New("the lower port must come first")
	case len(t.UDP) == MaxRanges:
		return fmt.Errorf("the limit is %d ports or ranges", MaxRanges)
	}
	t.UDP = append(t.UDP, ports)
	return nil
}

// parsePort returns 0 for an invalid port.
func parsePort(text string) uint16 {
	port, err := strconv.ParseUint(strings.Trim(text, " "), 10, 16)
	if err != nil {
		return 0
	}
	return uint16(port)
}
