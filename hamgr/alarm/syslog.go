package alarm

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"time"

	"github.com/hamgr/hamgr/internal/safetext"
)

// syslogSeverities maps alarm severities to those of RFC 5424.
var syslogSeverities = map[string]int{"CRITICAL": 2, "MAJOR": 3, "MINOR": 4, "WARNING": 4}

const (
	syslogNotice = 5     // the severity "notice"
	syslogDaemon = 3 * 8 // the share of the facility "daemon" in a priority value
)

// closeWait is how long to wait for the server to close the connection, which confirms the delivery. Not all servers
// close it.
const closeWait = time.Second

// syslogLine formats a notice as an RFC 5424 message of the facility daemon. The message ID is the alarm's type.
func (s destination) syslogLine(n Notice) string {
	severity, known := syslogSeverities[n.Severity]
	if n.Stage == Ends || !known {
		severity = syslogNotice
	}
	return fmt.Sprintf("<%d>1 %s %s hamgr - %s - %s", syslogDaemon+severity,
		n.Time.UTC().Format("2006-01-02T15:04:05.000000Z"), s.Node, n.Type, safetext.Line(n.text(), safetext.MaxCause))
}

// syslog sends notices over a new connection.
func (s destination) syslog(ctx context.Context, list []Notice) error {
	u, err := url.Parse(s.URL)
	if err != nil {
		return err
	}
	port := cmp.Or(u.Port(), map[string]string{"udp": "514", "tcp": "514", "tls": "6514"}[u.Scheme])
	conn, err := s.dial(ctx, u.Scheme, net.JoinHostPort(u.Hostname(), port))
	if err != nil {
		return err
	}
	defer conn.Close()

	if deadline, ok := ctx.Deadline(); ok {
		_ = conn.SetDeadline(deadline)
	}
	for _, n := range list {
		line := s.syslogLine(n)
		if u.Scheme != "udp" { // RFC 6587 and RFC 5425 prefix each message with its length
			line = fmt.Sprintf("%d %s", len(line), line)
		}
		if _, err := io.WriteString(conn, line); err != nil {
			return err
		}
	}

	half, ok := conn.(interface{ CloseWrite() error })
	if !ok {
		return nil
	}
	if err := half.CloseWrite(); err != nil {
		return err
	}

	_ = conn.SetReadDeadline(time.Now().Add(closeWait))
	if _, err = io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

func (s destination) dial(ctx context.Context, scheme, addr string) (net.Conn, error) {
	if scheme != "tls" {
		return dialer.DialContext(ctx, scheme, addr)
	}
	trust, err := s.tls()
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{NetDialer: &dialer, Config: trust}).DialContext(ctx, "tcp", addr)
}
