package serve

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/detector"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/cluster"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
	"github.com/hamgr/hamgr/test/check"
)

// This file runs whole nodes in the test's process, with real TLS, Raft and joins. Only libvirt is replaced.

const secretXML = "<domain><graphics passwd='hunter2'/></domain>"

// fakeHost is the Role of a host whose guests all have the definition secretXML.
type fakeHost struct{}

func (fakeHost) Register(*cluster.Config)      {}
func (fakeHost) Watch(*detector.Config, Parts) {}

func (fakeHost) Start(n *Node, part Parts) (hosts.Host, error) {
	part("host", n.Join)
	return hoststest.With(newWitnessHandlers(n.Config, n.Network), fakeAgent{}), nil
}

type fakeAgent struct{}

func (fakeAgent) Definition(context.Context, string) (string, error) { return secretXML, nil }

func (fakeAgent) Needs(_ context.Context, name string, _ bool) (apiv1.GuestNeeds, error) {
	return apiv1.GuestNeeds{Domain: name, Needs: apiv1.Needs{XML: secretXML}}, nil
}

// Assess reports whether libvirt would have received the right definition.
func (fakeAgent) Assess(_ context.Context, g apiv1.GuestNeeds) (finding.List, error) {
	return finding.List{finding.Warn(finding.SetupDiffers, "readable: %t", g.XML == secretXML)}, nil
}

// observed is a Role that reveals its Node.
type observed struct {
	Role
	node chan *Node
}

func (o observed) Start(n *Node, part Parts) (hosts.Host, error) {
	o.node <- n
	return o.Role.Start(n, part)
}

// site is a cluster on a loopback network of its own.
type site struct {
	*testing.T
	network   int32
	addresses int
	authority *identity.Authority
}

var siteNetworks atomic.Int32

// newSite creates a cluster and starts its first host, h1.
func newSite(t *testing.T) (*site, *testNode) {
	t.Helper()
	t.Parallel()
	s := &site{T: t, network: siteNetworks.Add(1)}
	h1 := s.machine("h1")
	h1.cfg.Managers = map[string]string{"h1": h1.cfg.Addr}
	var err error
	s.authority, err = identity.NewAuthority(h1.cfg.Cluster)
	check.Must(t, err)
	check.Must(t, s.authority.Save(h1.cfg.Identity))
	check.Must(t, s.authority.Enroll(h1.cfg.Identity, "h1", netip.MustParseAddr(h1.cfg.Addr)))
	h1.start()
	check.Until(t, "h1 chooses managers automatically", func() bool { return h1.State().AutoManagers })
	return s, h1
}

// testNode is a node's files, and its daemon while that runs.
type testNode struct {
	*Node
	t    *testing.T
	cfg  config.Config
	role Role
	stop func()
}

// machine returns a machine that has not joined yet. Names that start with "w" are witnesses.
func (s *site) machine(name string) *testNode {
	dir, err := os.MkdirTemp("", "node") // the path of t.TempDir can be too long for a socket
	check.Must(s, err)
	s.Cleanup(func() { os.RemoveAll(dir) })
	s.addresses++
	c := config.Default()
	c.Node, c.Addr, c.Port = name, fmt.Sprintf("127.32.%d.%d", s.network%256, s.addresses), 20000+os.Getpid()%10000
	c.DataDir, c.RunDir, c.DiskDir = dir, dir, dir
	c.Identity, c.Socket, c.LogLevel = filepath.Join(dir, "identity"), filepath.Join(dir, "socket"), "error"
	c.Heartbeat.Interval, c.Heartbeat.Timeout, c.Heartbeat.SecondPathTimeout = 200*time.Millisecond, time.Minute, time.Minute
	m := &testNode{t: s.T, cfg: c, role: fakeHost{}}
	if strings.HasPrefix(name, "w") {
		m.role = Witness{}
	}
	return m
}

// join returns a machine that has joined through inviter, and has not started yet.
func (s *site) join(inviter *testNode, name string) *testNode {
	s.Helper()
	m := s.machine(name)
	token, err := identity.Invite(inviter.cfg.Identity, inviter.endpoint(), name, time.Hour)
	check.Must(s, err)
	check.Must(s, m.join(token))
	return m
}

func (m *testNode) join(token identity.Token) error {
	addr := netip.MustParseAddr(m.cfg.Addr)
	return identity.Join(m.t.Context(), m.cfg.Identity, token, addr, transport.DialPlain,
		func(_ netip.Addr, text []byte) error {
			var known config.Known
			err := json.Unmarshal(text, &known)
			m.cfg.Managers, m.cfg.Others = known.Managers, known.Others
			return err
		})
}

// launch starts the daemon and waits until its API answers.
func (m *testNode) launch() *testNode {
	m.t.Helper()
	role := observed{m.role, make(chan *Node, 1)}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- Run(ctx, m.cfg, "test", role)
		close(role.node)
	}()

	m.stop = sync.OnceFunc(func() {
		cancel()
		if err := check.Receive(m.t, ended, m.cfg.Node+" stops"); err != nil {
			m.t.Errorf("%s: %v", m.cfg.Node, err)
		}
	})

	m.t.Cleanup(m.stop)
	if m.Node = check.Receive(m.t, role.node, m.cfg.Node+" starts"); m.Node == nil {
		m.t.FailNow()
	}
	check.Until(m.t, m.cfg.Node+" answers", func() bool {
		_, err := m.root().LogStatus(m.t.Context())
		return err == nil
	})
	return m
}

// start is like launch, but also waits until the node has registered and caught up.
func (m *testNode) start() *testNode {
	m.t.Helper()
	m.launch()
	check.Until(m.t, m.cfg.Node+" has caught up", func() bool { return m.State().Index > 0 })
	return m
}

func (m *testNode) endpoint() string     { return m.cfg.HeartbeatAddr(m.cfg.Addr) }
func (m *testNode) root() *client.Client { return client.NewSocketClient(m.cfg.Socket) }
func (m *testNode) hasCAKey() bool       { return m.caKeyStatus().Present }

func (m *testNode) leader() string {
	name, _ := m.cluster.Leader()
	return name
}

func (m *testNode) identity() *identity.Identity {
	who, err := identity.Load(m.cfg.Identity)
	check.Must(m.t, err)
	return who
}

// calls returns a client that calls another machine with this machine's certificate.
func (m *testNode) calls(other *testNode) *client.Client {
	who := m.identity()
	return client.NewClient("https://"+other.endpoint(), func() (*identity.Identity, error) { return who, nil })
}

// do makes a request as root. It repeats the request if it meets an election or another change of the managers.
func (m *testNode) do(method, path string, in any) {
	m.t.Helper()
	var err error
	check.Until(m.t, method+" "+path, func() bool {
		err = m.root().Do(m.t.Context(), method, path, in, nil)
		return err == nil || apiv1.AsError(err).ExitCode() < 4
	})
	check.Must(m.t, err)
}

// awaitManagers waits until exactly the named nodes, in alphabetical order, are the managers.
func (m *testNode) awaitManagers(names string) {
	m.t.Helper()
	check.Until(m.t, "the managers are "+names, func() bool { return strings.Join(m.State().Voters(), " ") == names })
}

// user creates a remote user and returns their identity.
func (s *site) user(at *testNode, u apiv1.User, lasts time.Duration) *identity.Identity {
	s.Helper()
	text, fingerprint, err := s.authority.User(u.ID(), lasts)
	check.Must(s, err)
	file := filepath.Join(s.TempDir(), "user.pem")
	check.Must(s, os.WriteFile(file, text, 0o600))
	who, err := identity.LoadUser(file)
	check.Must(s, err)
	u.Certificate, u.Expires = fingerprint, who.Expires
	at.do(http.MethodPost, "/v1/users", u)
	return who
}
