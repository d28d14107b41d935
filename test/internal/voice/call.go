package voice

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"os"
	"regexp"
	"strings"
	"time"
)

// A request is repeated as in RFC 3261, but without the backoff.
const (
	repeatAfter = 500 * time.Millisecond
	attempts    = 64
)

var audioPort = regexp.MustCompile(`m=audio (\d+)`)

// Call is the caller's side of a SIP dialogue over UDP.
type Call struct {
	*Stream
	sip         net.Conn
	id, uri, to string
}

// Dial calls a user at the far end of sip, and starts to exchange audio on rtp. The caller closes both sockets.
func Dial(ctx context.Context, sip net.Conn, rtp *net.UDPConn, user string) (*Call, error) {
	uri := fmt.Sprintf("sip:%s@%s", user, sip.RemoteAddr())
	c := &Call{sip: sip, id: rand.Text(), uri: uri, to: "<" + uri + ">"}
	offer := fmt.Sprintf("v=0\r\no=- 1 1 IN IP4 %[1]s\r\ns=-\r\nc=IN IP4 %[1]s\r\nt=0 0\r\nm=audio %d RTP/AVP 0\r\n",
		sip.LocalAddr().(*net.UDPAddr).IP, rtp.LocalAddr().(*net.UDPAddr).Port)
	answer, err := c.ask("INVITE", 1, offer)
	if err != nil {
		return nil, err
	}
	port := audioPort.FindStringSubmatch(answer)
	if port == nil {
		return nil, fmt.Errorf("the answer has no port for audio: %s", answer)
	}
	peer, err := net.ResolveUDPAddr("udp", net.JoinHostPort(sip.RemoteAddr().(*net.UDPAddr).IP.String(), port[1]))
	if err := cmp.Or(err, c.request("ACK", 1, "")); err != nil {
		return nil, err
	}
	c.Stream = NewStream(ctx, addressed{rtp, peer})
	return c, nil
}

// HangUp ends the call. It fails if the other side no longer knows the call.
func (c *Call) HangUp() error {
	_, err := c.ask("BYE", 2, "")
	return errors.Join(err, c.Close())
}

// ask repeats a request until it has a final response, which it returns.
func (c *Call) ask(method string, number int, body string) (string, error) {
	for range attempts {
		if err := cmp.Or(c.request(method, number, body), c.sip.SetReadDeadline(time.Now().Add(repeatAfter))); err != nil {
			return "", err
		}
		if response, err := c.finalResponse(fmt.Sprint(number, " ", method)); !errors.Is(err, os.ErrDeadlineExceeded) {
			return response, err
		}
	}
	return "", fmt.Errorf("%s has no response after %v", method, attempts*repeatAfter)
}

func (c *Call) request(method string, number int, body string) error {
	local := c.sip.LocalAddr().String()
	_, err := c.sip.Write([]byte(strings.Join([]string{
		method + " " + c.uri + " SIP/2.0",
		"Via: SIP/2.0/UDP " + local + ";branch=z9hG4bK" + c.id + method,
		"Max-Forwards: 70",
		"From: <sip:caller@" + local + ">;tag=1",
		"To: " + c.to,
		"Call-ID: " + c.id,
		fmt.Sprint("CSeq: ", number, " ", method),
		"Contact: <sip:caller@" + local + ">",
		"Content-Type: application/sdp",
		fmt.Sprint("Content-Length: ", len(body)),
		"", body,
	}, "\r\n")))
	return err
}

// finalResponse skips provisional responses, and those to earlier requests. It records the other side's tag.
func (c *Call) finalResponse(sequence string) (string, error) {
	packet := make([]byte, 4096)
	for {
		n, err := c.sip.Read(packet)
		if err != nil {
			return "", err
		}
		status, rest, _ := strings.Cut(string(packet[:n]), "\r\n")
		header, err := textproto.NewReader(bufio.NewReader(strings.NewReader(rest))).ReadMIMEHeader()
		switch {
		case err != nil:
			return "", fmt.Errorf("read the response %q: %w", status, err)
		case header.Get("CSeq") != sequence, strings.HasPrefix(status, "SIP/2.0 1"):
			continue
		case !strings.HasPrefix(status, "SIP/2.0 200"):
			return "", fmt.Errorf("request %s was refused: %s", sequence, status)
		}
		c.to = header.Get("To")
		return rest, nil
	}
}

// addressed is a socket that was opened before its peer was known.
type addressed struct {
	*net.UDPConn
	peer net.Addr
}

func (a addressed) Write(packet []byte) (int, error) { return a.WriteTo(packet, a.peer) }
