package vnf

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/hamgr/hamgr/hamgr/vnf/talk"
)

// DefaultPort is the default for Config.Port.
const DefaultPort = 7500

// DefaultSocket is the default for Config.Socket.
const DefaultSocket = "/run/hamgr/hamgr.sock"

const maxNameLength = 64

// Join is like New, but lets hamgr manage the function. Start the same program on two or more hosts, and then run
//
//	hamgr protect NAME
//
// The function does not serve before that. The hamgr daemon on each host gives the local instance its role, and adds
// the service address on the master's host. Replication is encrypted. The instance keeps running while the daemon is
// down, and reconnects indefinitely. Join requires root.
func Join(name string, state any, c Config) (*Function, error) {
	switch {
	case name == "" || len(name) > maxNameLength || strings.ContainsFunc(name, invalidInName):
		return nil, fmt.Errorf("vnf: %.80q is not a valid function name: use at most %d letters, digits and "+
			"punctuation marks, such as dhcp", name, maxNameLength)
	case c.Device != "" && !c.Address.IsValid():
		return nil, fmt.Errorf("vnf: %s has the device %s, but no address", name, c.Device)
	}
	c.Port, c.Socket = cmp.Or(c.Port, DefaultPort), cmp.Or(c.Socket, DefaultSocket)
	c.Log = cmp.Or(c.Log, slog.Default())
	p, err := newPeerTLS()
	if err != nil {
		return nil, err
	}
	ln, err := net.Listen("tcp", fmt.Sprintf(":%d", c.Port))
	if err != nil {
		return nil, fmt.Errorf("vnf: %s cannot listen for its peer (each function on a host needs its own port, "+
			"Config.Port): %w", name, err)
	}
	j := &hostLink{
		name: name, tls: p, socket: c.Socket, log: c.Log.With("function", name),
		changed: make(chan struct{}, 1), onReport: c.Report,
		status: talk.Function{Address: c.Address, Device: c.Device, Port: c.Port, Certificate: p.own},
	}
	c.Listener, c.Dial, c.Report = p.listener(ln), p.dial, j.report
	j.f = New(state, c)
	j.status.Version = j.f.config.Version
	if len(j.status.Version) > maxNameLength { // the default is the binary's entire build information
		j.status.Version = fingerprint([]byte(j.status.Version))[:12]
	}
	go j.run()
	return j.f, nil
}

func invalidInName(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) || r == '/' }

// hostLink is a function's connection to the hamgr daemon on its host. It has one goroutine, and a second one while it
// is connected.
type hostLink struct {
	f        *Function
	name     string
	socket   string
	log      *slog.Logger
	tls      *peerTLS
	onReport func(Report)  // the program's Config.Report
	changed  chan struct{} // notified when status should be sent

	mu     sync.Mutex // guards status
	status talk.Function
}

// report forwards an event to hamgr, the log and the program.
func (j *hostLink) report(r Report) {
	j.mu.Lock()
	if r.Generation == j.status.Generation {
		j.status.Event, j.status.Error = string(r.Event), ""
		if r.Err != nil {
			j.status.Error = r.Err.Error()
		}
	}
	j.mu.Unlock()
	notify(j.changed)
	if r.Err == nil {
		j.log.Info(string(r.Event), "generation", r.Generation)
	} else {
		j.log.Warn(string(r.Event), "generation", r.Generation, "err", r.Err)
	}
	if j.onReport != nil {
		j.onReport(r)
	}
}

// reconnectInterval is the pause between two attempts to connect to hamgr.
const reconnectInterval = 500 * time.Millisecond

func (j *hostLink) run() {
	for last := ""; j.f.ctx.Err() == nil; {
		err := j.runSession()
		if err != nil && j.f.ctx.Err() == nil && err.Error() != last {
			last = err.Error()
			j.log.Warn("not connected to hamgr on this host; retrying", "err", err)
		}
		sleep(j.f.ctx, reconnectInterval)
	}
}

// runSession connects to hamgr, and then sends the status and follows orders until the connection ends.
func (j *hostLink) runSession() error {
	conn, err := j.connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(j.f.ctx, func() { conn.Close() })()
	ended := make(chan error, 1)
	go func() { ended <- j.readOrders(conn) }()
	out, tick := json.NewEncoder(conn), time.Tick(time.Second)
	for {
		if err := out.Encode(j.currentStatus()); err != nil {
			return err
		}
		select {
		case err := <-ended:
			return err
		case <-j.changed:
		case <-tick:
		}
	}
}

// connect opens hamgr's socket, and upgrades the HTTP connection to the protocol of package talk.
func (j *hostLink) connect() (io.ReadWriteCloser, error) {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", j.socket)
	}}
	request, err := http.NewRequestWithContext(j.f.ctx, http.MethodPost, "http://hamgr"+talk.Path(j.name), http.NoBody)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Connection", "Upgrade")
	request.Header.Set("Upgrade", talk.Upgrade)
	answer, err := transport.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	if conn, ok := answer.Body.(io.ReadWriteCloser); ok && answer.StatusCode == http.StatusSwitchingProtocols {
		return conn, nil
	}
	defer answer.Body.Close()
	var why struct {
		Error struct{ Message, Advice string }
	}
	text, _ := io.ReadAll(io.LimitReader(answer.Body, 4096))
	if json.Unmarshal(text, &why) != nil || why.Error.Message == "" {
		return nil, fmt.Errorf("hamgr responded with %s; is it too old for network functions?", answer.Status)
	}
	return nil, errors.New(strings.Trim(why.Error.Message+"; "+why.Error.Advice, "; "))
}

func (j *hostLink) readOrders(conn io.Reader) error {
	for in := json.NewDecoder(conn); ; {
		var h talk.Host
		if err := in.Decode(&h); err != nil {
			return fmt.Errorf("the connection was closed: %w", err)
		}
		if h.Generation == 0 {
			j.log.Info("waiting to be protected; run hamgr protect " + j.name)
			continue
		}
		j.obey(h)
		notify(j.changed)
	}
}

func (j *hostLink) obey(h talk.Host) {
	j.mu.Lock()
	old := h.Generation < j.status.Generation
	j.mu.Unlock()
	if old {
		return
	}
	j.tls.setPeer(h.Peer)
	o := Order{Generation: h.Generation, Role: Backup}
	if h.Master {
		o.Role, o.Backup, o.Empty, o.Heir = Master, h.Backup, h.Empty, h.Heir
	}
	j.mu.Lock()
	if j.status.Generation != h.Generation { // before Obey, which may report immediately
		j.status.Generation, j.status.Event, j.status.Error = h.Generation, "", ""
	}
	j.status.Peer = h.Peer
	j.mu.Unlock()
	if err := j.f.Obey(o); err != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.status.Event, j.status.Error = "", err.Error()
	}
}

// currentStatus returns the status to send to hamgr. If a handler holds the function's lock for 100 ms, it returns the
// previous values.
func (j *hostLink) currentStatus() talk.Function {
	f := j.f
	locked := f.mu.TryLock()
	for i := 0; i < 100 && !locked; i++ {
		time.Sleep(time.Millisecond)
		locked = f.mu.TryLock()
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if locked {
		s := f.stats()
		j.status.Serves, j.status.Whole, j.status.Waits = s.Serving, f.hasFullState(), f.blockedOnBackup()
		j.status.Stats = talk.Stats{
			Turns: s.Turns, Dropped: s.Dropped, Logged: s.Logged, Held: s.Held, Delay: s.Delay,
			Entries: s.Entries, Bytes: s.Bytes,
		}
		f.mu.Unlock()
	}
	return j.status
}

// peerTLS encrypts the replication between two instances. Each instance creates a self-signed certificate when it
// starts, and accepts only the peer whose fingerprint it has received from hamgr.
type peerTLS struct {
	own    string // the fingerprint of this instance's certificate
	config *tls.Config
	peer   atomic.Pointer[string] // the fingerprint of the peer's certificate
}

func newPeerTLS() (*peerTLS, error) {
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("vnf: generate a key: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Unix(0, 0), NotAfter: time.Now().AddDate(20, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		return nil, fmt.Errorf("vnf: create a certificate: %w", err)
	}
	p := &peerTLS{own: fingerprint(der)}
	p.setPeer("")
	p.config = &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		Certificates:                []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ClientAuth:                  tls.RequireAnyClientCert,
		InsecureSkipVerify:          true, //nolint:gosec // check compares the whole certificate
		VerifyConnection:            p.check,
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
	}
	return p, nil
}

func fingerprint(der []byte) string {
	sum := sha256.Sum256(der)
	return hex.EncodeToString(sum[:])
}

// setPeer sets the fingerprint to accept on new connections. If it is empty, all are rejected.
func (p *peerTLS) setPeer(peer string) { p.peer.Store(&peer) }

func (p *peerTLS) check(s tls.ConnectionState) error {
	peer := *p.peer.Load()
	if peer == "" || len(s.PeerCertificates) == 0 || fingerprint(s.PeerCertificates[0].Raw) != peer {
		return errors.New("the certificate is not that of this function's peer")
	}
	return nil
}

func (p *peerTLS) listener(ln net.Listener) net.Listener { return tls.NewListener(ln, p.config) }

func (p *peerTLS) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return (&tls.Dialer{Config: p.config}).DialContext(ctx, network, addr)
}
