package main

import (
	"context"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"

	"github.com/hamgr/hamgr/cmd/internal/functioncmd"
	"github.com/hamgr/hamgr/hamgr/vnf"
	"github.com/hamgr/hamgr/test/station"
)

func TestMain(m *testing.M) {
	station.Main(func(config string, start functioncmd.StartFunc) error {
		c, err := loadConfig(config)
		if err != nil {
			return err
		}
		return run(context.Background(), c, start)
	})
	log.SetOutput(io.Discard)
	os.Exit(m.Run())
}

// inPackets wraps the server as a packet handler, which does all of the server's work in one turn.
type inPackets struct{ Server }

func (s *inPackets) Packet(t vnf.Turn, p []byte) {
	m, err := dhcpv4.FromBytes(p)
	if err != nil {
		return
	}
	r, err := s.parseRequest(m, s.config.Address.Value.Addr())
	if err != nil {
		return
	}
	if v := s.decide(t, r); v.reply != dhcpv4.MessageTypeNone {
		if answer, err := s.buildReply(r, v); err == nil {
			t.Send(answer.ToBytes())
		}
	}
}

// TestSurvives checks that no state would be lost in a failover.
func TestSurvives(t *testing.T) {
	c, err := loadConfig(write(t, someConfig))
	must(t, err)
	var packets [][]byte
	random := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		kinds := []dhcpv4.MessageType{
			dhcpv4.MessageTypeDiscover, dhcpv4.MessageTypeRequest, dhcpv4.MessageTypeRequest, dhcpv4.MessageTypeRelease,
			dhcpv4.MessageTypeDecline, dhcpv4.MessageTypeInform,
		}
		a := net.IPv4(10, 0, 0, byte(50+random.IntN(6)))
		m := message(machine(byte(random.IntN(6))), kinds[random.IntN(len(kinds))], dhcpv4.WithClientIP(a))
		if random.IntN(2) == 0 {
			m.UpdateOption(dhcpv4.OptRequestedIPAddress(a))
		}
		packets = append(packets, m.ToBytes())
	}
	vnf.Check(t, func() vnf.Handler { return &inPackets{Server{config: c}} }, packets)
}

// patience is generous, because the machine may be busy.
const patience = 30 * time.Second
