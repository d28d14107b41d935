package main

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/test/check"
)

var must = check.Must

const someConfig = `
address: 10.0.0.53/24
device: br0
probe: 0s
lease: 1h
dns: [10.0.0.2, 10.0.0.3]
domain: example.org
subnets:
  - net: 10.0.0.0/24
    ranges: [10.0.0.50-10.0.0.55]
    router: 10.0.0.50
    reservations:
      - {mac: "52:54:00:00:00:99", address: 10.0.0.55}
  - net: 10.1.0.0/16
    ranges: [10.1.2.1-10.1.2.200]
    lease: 10m
    domain: branch.example.org
`

func write(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "dhcp.yaml")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// site is a server and its clients, in simulated time.
type site struct {
	*testing.T
	*Server
	f *vnf.Function
}

func inSite(t *testing.T, config string, do func(*site)) {
	c, err := loadConfig(write(t, config))
	must(t, err)
	synctest.Test(t, func(t *testing.T) {
		s := &site{t, &Server{config: c}, nil}
		s.f = vnf.New(s.Server, vnf.Config{})
		defer s.f.Close()
		must(t, s.f.Obey(vnf.Order{Generation: 1, Role: vnf.Master}))
		do(s)
	})
}

func machine(n byte) net.HardwareAddr { return net.HardwareAddr{0x52, 0x54, 0, 0, 0, n} }

func message(hw net.HardwareAddr, kind dhcpv4.MessageType, more ...dhcpv4.Modifier) *dhcpv4.DHCPv4 {
	m, err := dhcpv4.New(append([]dhcpv4.Modifier{dhcpv4.WithHwAddr(hw), dhcpv4.WithMessageType(kind)}, more...)...)
	if err != nil {
		panic(err)
	}
	return m
}

// say sends a message, and returns the decoded reply, or nil if there is none.
func (s *site) say(m *dhcpv4.DHCPv4) *dhcpv4.DHCPv4 {
	s.Helper()
	answer, err := s.answer(s.f.Do, m, s.config.Address.Value.Addr())
	must(s, err)
	if answer == nil {
		return nil
	}
	if answer, err = dhcpv4.FromBytes(answer.ToBytes()); err != nil {
		s.Fatal(err)
	}
	if answer.TransactionID != m.TransactionID || answer.OpCode != dhcpv4.OpcodeBootReply ||
		!answer.ServerIdentifier().Equal(net.IPv4(10, 0, 0, 53)) {
		s.Fatalf("no answer to this: %s", answer.Summary())
	}
	return answer
}

// want checks a reply and its destination. An empty string means no reply.
func (s *site) want(m *dhcpv4.DHCPv4, kind dhcpv4.MessageType, address string) *dhcpv4.DHCPv4 {
	s.Helper()
	got := s.say(m)
	if got == nil {
		if kind != dhcpv4.MessageTypeNone {
			s.Fatalf("no answer to %s", m.Summary())
		}
		return nil
	}
	if got.MessageType() != kind || address != "" && got.YourIPAddr.String() != address {
		s.Fatalf("want %s %s, got %s", kind, address, got.Summary())
	}
	return got
}

// join obtains a lease, as a newly started client does.
func (s *site) join(hw net.HardwareAddr, more ...dhcpv4.Modifier) *dhcpv4.DHCPv4 {
	s.Helper()
	offer := s.want(message(hw, dhcpv4.MessageTypeDiscover, more...), dhcpv4.MessageTypeOffer, "")
	request, err := dhcpv4.NewRequestFromOffer(offer, more...)
	must(s, err)
	return s.want(request, dhcpv4.MessageTypeAck, offer.YourIPAddr.String())
}

func renewal(ack *dhcpv4.DHCPv4) *dhcpv4.DHCPv4 {
	m, err := dhcpv4.NewRenewFromAck(ack)
	if err != nil {
		panic(err)
	}
	return m
}

func TestTerms(t *testing.T) {
	inSite(t, someConfig, func(s *site) {
		ack := s.join(machine(1), dhcpv4.WithOption(dhcpv4.OptHostName("lap\x1btop")))
		ones, _ := ack.SubnetMask().Size()
		if ones != 24 || len(ack.DNS()) != 2 || ack.DomainName() != "example.org" ||
			ack.Router()[0].String() != "10.0.0.50" || ack.IPAddressLeaseTime(0) != time.Hour {
			t.Errorf("got %s, want the configured mask, DNS servers, domain, router and lease time", ack.Summary())
		}
		informed := s.want(message(machine(2), dhcpv4.MessageTypeInform, dhcpv4.WithClientIP(net.IPv4(10, 0, 0, 9))),
			dhcpv4.MessageTypeAck, "0.0.0.0")
		if informed.IPAddressLeaseTime(0) != 0 || len(informed.DNS()) != 2 ||
			informed.ClientIPAddr.String() != "10.0.0.9" {
			t.Errorf("got %s, want the configuration for 10.0.0.9 without a lease", informed.Summary())
		}
		var rows []Row
		must(t, s.f.Do(func(t vnf.Turn) { rows = s.list(t) }))
		if len(rows) != 1 || rows[0].Address.String() != ack.YourIPAddr.String() || rows[0].Host != "laptop" ||
			!rows[0].Until.Equal(time.Now().Add(time.Hour)) {
			t.Errorf("got %+v, want a one-hour lease for laptop", rows)
		}
	})
}

// TestRelay checks that a relay selects the client's subnet, and receives its own option back.
func TestRelay(t *testing.T) {
	inSite(t, someConfig, func(s *site) {
		port := dhcpv4.WithOption(dhcpv4.OptRelayAgentInfo(dhcpv4.OptGeneric(dhcpv4.AgentCircuitIDSubOption,
			[]byte("port 7"))))
		ack := s.join(machine(1), dhcpv4.WithRelay(net.IPv4(10, 1, 0, 1)), port)
		if !netip.MustParsePrefix("10.1.2.0/24").Contains(addr(ack.YourIPAddr)) ||
			ack.GatewayIPAddr.String() != "10.1.0.1" || ack.DomainName() != "branch.example.org" {
			t.Errorf("got %s, want a lease in the relay's subnet", ack.Summary())
		}
		if got := ack.RelayAgentInfo(); got == nil || string(got.Get(dhcpv4.AgentCircuitIDSubOption)) != "port 7" {
			t.Error("the relay's option has not come back")
		}
		m := message(machine(1), dhcpv4.MessageTypeDiscover, dhcpv4.WithRelay(net.IPv4(10, 9, 0, 1)))
		if _, err := s.answer(s.f.Do, m, s.config.Address.Value.Addr()); err == nil {
			t.Error("an answer for a network that is not known")
		}
	})
}

// TestSame checks that a client keeps its address when it renews its lease, and gets the same address when it returns.
func TestSame(t *testing.T) {
	inSite(t, someConfig, func(s *site) {
		ack := s.join(machine(1))
		mine := ack.YourIPAddr.String()
		for range 5 {
			time.Sleep(50 * time.Minute)
			s.want(renewal(ack), dhcpv4.MessageTypeAck, mine)
		}
		release, err := dhcpv4.NewReleaseFromACK(ack)
		must(t, err)
		s.want(release, dhcpv4.MessageTypeNone, "")
		time.Sleep(48 * time.Hour)
		if again := s.join(machine(1)); again.YourIPAddr.String() != mine {
			t.Errorf("it had %s, and gets %s", mine, again.YourIPAddr)
		}
		s.want(message(machine(1), dhcpv4.MessageTypeRequest,
			dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(ack.YourIPAddr))), dhcpv4.MessageTypeAck, mine)
	})
}

// TestForgotten checks that a server that has lost its leases lets clients keep their addresses.
func TestForgotten(t *testing.T) {
	inSite(t, someConfig, func(s *site) {
		mine := message(machine(1), dhcpv4.MessageTypeRequest, dhcpv4.WithClientIP(net.IPv4(10, 0, 0, 52)))
		s.want(mine, dhcpv4.MessageTypeAck, "10.0.0.52")
		s.want(message(machine(2), dhcpv4.MessageTypeRequest, dhcpv4.WithClientIP(net.IPv4(10, 0, 0, 52))),
			dhcpv4.MessageTypeNak, "")
	})
}

// TestFull exhausts a range of six addresses. The server, the router and a reservation leave three.
func TestFull(t *testing.T) {
	inSite(t, someConfig, func(s *site) {
		got := map[string]byte{}
		join := func(n byte) {
			t.Helper()
			a := s.join(machine(n)).YourIPAddr.String()
			if old := got[a]; old != 0 {
				t.Fatalf("clients %d and %d have %s", old, n, a)
			}
			got[a] = n
		}

		join(1)
		time.Sleep(time.Minute)
		join(2)
		join(3)
		s.want(message(machine(4), dhcpv4.MessageTypeDiscover), dhcpv4.MessageTypeNone, "")
		s.want(message(machine(0x99), dhcpv4.MessageTypeDiscover), dhcpv4.MessageTypeOffer, "10.0.0.55")
		time.Sleep(time.Hour - time.Minute + reuseDelay) // the first lease has expired, and its address can be reused
		s.want(message(machine(4), dhcpv4.MessageTypeDiscover), dhcpv4.MessageTypeNone, "")
		time.Sleep(2 * time.Second)
		offer := s.want(message(machine(4), dhcpv4.MessageTypeDiscover), dhcpv4.MessageTypeOffer, "")
		if got[offer.YourIPAddr.String()] != 1 {
			t.Errorf("the address of client %d was given away", got[offer.YourIPAddr.String()])
		}
	})
}

// TestRefuse covers clients that request addresses which they cannot have.
func TestRefuse(t *testing.T) {
	inSite(t, someConfig, func(s *site) {
		ack := s.join(machine(1))
		wants := func(n byte, a net.IP, more ...dhcpv4.Modifier) *dhcpv4.DHCPv4 {
			return message(machine(n), dhcpv4.MessageTypeRequest,
				append(more, dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(a)))...)
		}
		ours := dhcpv4.WithOption(dhcpv4.OptServerIdentifier(net.IPv4(10, 0, 0, 53)))
		other := dhcpv4.WithOption(dhcpv4.OptServerIdentifier(net.IPv4(10, 0, 0, 66)))
		s.want(wants(2, ack.YourIPAddr, ours), dhcpv4.MessageTypeNak, "0.0.0.0")         // another client's
		s.want(wants(2, net.IPv4(10, 0, 0, 55), ours), dhcpv4.MessageTypeNak, "0.0.0.0") // a reserved one
		s.want(wants(2, net.IPv4(192, 168, 1, 7)), dhcpv4.MessageTypeNak, "0.0.0.0")     // from another network
		s.want(wants(1, net.IPv4(10, 0, 0, 51)), dhcpv4.MessageTypeNak, "0.0.0.0")       // not the client's own address
		s.want(wants(3, net.IPv4(10, 0, 0, 51)), dhcpv4.MessageTypeNone, "")             // another server may know it
		// the client has chosen that server
		s.want(wants(3, net.IPv4(10, 0, 0, 51), other), dhcpv4.MessageTypeNone, "")
		nak := s.say(message(machine(2), dhcpv4.MessageTypeRequest, dhcpv4.WithClientIP(ack.YourIPAddr)))
		if nak.MessageType() != dhcpv4.MessageTypeNak || !nak.IsBroadcast() {
			t.Errorf("a renewal of another client's lease: %s", nak.Summary())
		}

		offer := s.say(message(machine(4), dhcpv4.MessageTypeDiscover))
		s.want(wants(4, offer.YourIPAddr, other), dhcpv4.MessageTypeNone, "")
		time.Sleep(reuseDelay + 2*time.Second)
		s.want(wants(5, offer.YourIPAddr, ours), dhcpv4.MessageTypeAck, offer.YourIPAddr.String())
	})
}

// TestDecline checks that an address that is in use without a lease is not offered for a while.
func TestDecline(t *testing.T) {
	inSite(t, someConfig, func(s *site) {
		got := map[string]bool{}
		for range 3 {
			ack := s.join(machine(1))
			if got[ack.YourIPAddr.String()] {
				t.Errorf("%s was declined, and is given again", ack.YourIPAddr)
			}
			got[ack.YourIPAddr.String()] = true
			s.want(message(machine(1), dhcpv4.MessageTypeDecline,
				dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(ack.YourIPAddr))), dhcpv4.MessageTypeNone, "")
		}
		s.want(message(machine(1), dhcpv4.MessageTypeDiscover), dhcpv4.MessageTypeNone, "")
		time.Sleep(conflictTime + reuseDelay + time.Second)
		s.join(machine(1))
	})
}

// TestClones checks that clones, which share a client identifier, get separate addresses while both are running.
func TestClones(t *testing.T) {
	id := dhcpv4.WithOption(dhcpv4.OptClientIdentifier([]byte("\xff-of-the-template")))
	inSite(t, someConfig, func(s *site) {
		s.config.Probe = time.Second
		up := map[string]bool{}
		ask := func(m *dhcpv4.DHCPv4) (v verdict) { // like answer, but without a real ping
			t.Helper()
			r, err := s.parseRequest(m, s.config.Address.Value.Addr())
			must(t, err)
			for range 4 {
				err := s.f.Do(func(t vnf.Turn) {
					if v = s.decide(t, r); !v.probe.IsValid() {
						return
					}
					if r.probed = v.probe; v.conflict || up[v.probe.String()] {
						s.recordConflict(t, r, v.probe)
					}
				})
				must(t, err)
			}
			return v
		}

		start := func(n byte) string { // the client answers pings from then on
			t.Helper()
			offer := ask(message(machine(n), dhcpv4.MessageTypeDiscover, id))
			ack := ask(message(machine(n), dhcpv4.MessageTypeRequest, id,
				dhcpv4.WithOption(dhcpv4.OptServerIdentifier(net.IPv4(10, 0, 0, 53))),
				dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(offer.addr.AsSlice()))))
			if ack.reply != dhcpv4.MessageTypeAck || up[ack.addr.String()] {
				t.Fatalf("machine %d: got %v, want an acknowledgement for an unused address", n, ack)
			}
			up[ack.addr.String()] = true
			return ack.addr.String()
		}

		reboot := func(n byte, a string) verdict {
			return ask(message(machine(n), dhcpv4.MessageTypeRequest, id,
				dhcpv4.WithOption(dhcpv4.OptRequestedIPAddress(net.ParseIP(a)))))
		}
		one := start(1)
		delete(up, one) // it does not answer yet
		two := start(2)
		up[one] = true
		if one == two {
			t.Fatalf("two clones that start at once have %s", one)
		}

		time.Sleep(2 * settleTime)
		if v := reboot(3, one); v.reply != dhcpv4.MessageTypeNak {
			t.Errorf("a clone with the disk of the first, and its lease: %v", v)
		}
		start(3)
		for n, a := range map[byte]string{1: one, 2: two} {
			if v := reboot(n, a); v.reply != dhcpv4.MessageTypeAck {
				t.Errorf("machine %d starts again: %v", n, v)
			}
		}

		time.Sleep(2 * settleTime)
		delete(up, one)
		if a := start(4); a != one {
			t.Errorf("a machine with a new network card had %s, and gets %s", one, a)
		}
	})
}

// TestReserved checks that a client gets a newly reserved address at its next renewal, unless that address is in use.
func TestReserved(t *testing.T) {
	id := dhcpv4.WithOption(dhcpv4.OptClientIdentifier([]byte("\xff-some-client")))
	for _, more := range [][]dhcpv4.Modifier{nil, {id}} {
		inSite(t, someConfig, func(s *site) {
			ack, other := s.join(machine(1), more...), s.join(machine(2))
			mine, wanted, client := ack.YourIPAddr.String(), addr(other.YourIPAddr), idFromMAC(1, string(machine(1)))
			n := s.config.Subnets[0]
			n.reserved[client] = wanted
			n.pool = slices.DeleteFunc(n.pool, func(a netip.Addr) bool { return a == wanted })
			renew := message(machine(1), dhcpv4.MessageTypeRequest,
				append(more, dhcpv4.WithClientIP(ack.YourIPAddr))...)
			s.want(renew, dhcpv4.MessageTypeAck, mine)
			s.want(renewal(other), dhcpv4.MessageTypeNak, "")
			s.want(renew, dhcpv4.MessageTypeAck, mine)
			time.Sleep(reuseDelay + time.Second)
			s.want(renew, dhcpv4.MessageTypeNak, "")
			if got := s.join(machine(1), more...).YourIPAddr.String(); got != wanted.String() {
				t.Errorf("%s is reserved, and it gets %s", wanted, got)
			}
		})
	}
}
