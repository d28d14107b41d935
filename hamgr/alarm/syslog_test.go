package alarm

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
)

func TestSyslog(t *testing.T) {
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()

	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()

	r, _ := start(t, config.Receiver{Type: "syslog", URL: "udp://" + udp.LocalAddr().String()},
		config.Receiver{Type: "syslog", URL: "tcp://" + tcp.Addr().String()})
	r.Send(hostDown())
	packet := make([]byte, 2000)
	udp.SetReadDeadline(time.Now().Add(patience))
	n, _, err := udp.ReadFrom(packet)
	if err != nil || !rfc5424.Match(packet[:n]) {
		t.Errorf("got %q, %v, want an RFC 5424 message", packet[:n], err)
	}

	conn, err := tcp.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	stream, err := io.ReadAll(conn)
	if m := rfc5424.FindStringSubmatch(string(stream)); err != nil || m == nil || m[1] != fmt.Sprint(len(m[2])) {
		t.Errorf("got %q, %v, want an RFC 5424 message that follows its length", stream, err)
	}
}
