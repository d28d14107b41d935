package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/identity"
	"github.com/hamgr/hamgr/hamgr/transport"
)

const (
	dialTimeout = time.Second
	maxAnswer   = 16 << 20
)

// Client talks to one node. It keeps no connection between two calls: one that was left
// open to a host that has died since would swallow the next request without a word.
type Client struct {
	User string // who asks, for the cluster's events
	// OnStale, if set, is called with the warning of each answer that comes from the last known state.
	OnStale func(warning string)

	base  string
	plain bool // at an http URL
	http  *http.Client
	hosts *Hosts // nil: the client never switches to another host
}

// NewSocketClient talks to the node whose unix socket this is.
func NewSocketClient(path string) *Client {
	return newClient("http://hamgr", func(ctx context.Context, _ string) (net.Conn, error) {
		return transport.DialSocket(ctx, path)
	})
}

// NewClient talks to the node at a URL such as https://10.0.0.1:7400, as whoever load gives. At an http URL somebody else has to be
// who talks to a node. An *Error of load's is what a call fails with.
func NewClient(url string, load func() (*identity.Identity, error)) *Client {
	url = strings.TrimSuffix(url, "/")
	at, node := strings.CutPrefix(url, "https://")
	if !node {
		c := newClient(url, transport.DialPlain)
		c.plain = true
		return c
	}
	return newClient("http://"+at, func(ctx context.Context, hostPort string) (net.Conn, error) {
		i, err := load()
		if err != nil {
			return nil, err
		}
		return transport.DialAPI(ctx, i, hostPort)
	})
}

// NewPeerClient is for nodes among themselves: it talks to the one at a management address.
func NewPeerClient(self *transport.Endpoint, addr string) *Client {
	return newClient("http://hamgr", func(ctx context.Context, _ string) (net.Conn, error) {
		return self.Dial(ctx, transport.API, addr)
	})
}

// newClient sets no proxy: the environment's is not for the management network.
func newClient(base string, dial func(ctx context.Context, hostPort string) (net.Conn, error)) *Client {
	t := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, hostPort string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err := dial(ctx, hostPort)
		if err != nil {
			return nil, notSent{err}
		}
		return conn, nil
	}}
	return &Client{base: base, http: &http.Client{Transport: t, Timeout: apiv1.CallTimeout}}
}

// notSent marks the failure of a request that never left: there was no connection for it.
type notSent struct{ error }

func (e notSent) Unwrap() error { return e.error }

// Do sends a request with in as its JSON, and decodes the answer into out unless that is
// nil. Errors: *Error, or ctx's if that was cancelled.
func (c *Client) Do(ctx context.Context, method, path string, in, out any) error {
	if c.hosts != nil && !hostSpecific(path) {
		return c.hosts.do(ctx, c, method, path, in, out)
	}
	_, err := c.do(ctx, method, path, in, out, false)
	return err
}

// Get asks for one thing.
func Get[T any](ctx context.Context, c *Client, path string) (answer T, err error) {
	err = c.Do(ctx, http.MethodGet, path, nil, &answer)
	return answer, err
}

// SendOn is Do for a node that sends on what it was asked, and also returns the leader's index.
func (c *Client) SendOn(ctx context.Context, method, path string, in, out any) (index uint64, err error) {
	return c.do(ctx, method, path, in, out, true)
}

func (c *Client) do(ctx context.Context, method, path string, in, out any, hop bool) (index uint64, err error) {
	body, err := json.Marshal(in)
	if err != nil {
		return 0, fmt.Errorf("%s %s: %w", method, path, err)
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return 0, apiv1.Failure(apiv1.CodeBadRequest, "use the form https://ADDRESS:PORT", "invalid URL: %v", err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set(apiv1.OrderedBy, c.User)
	if hop {
		req.Header.Set(apiv1.Forwarded, "1")
	}
	resp, err := c.http.Do(req)
	if err != nil {
		err = unanswered(ctx, method, err)
		if e, ok := errors.AsType[*apiv1.Error](err); ok && c.plain && e.Code == apiv1.CodeUnknown {
			e.Advice += "; if this is hamgr's own port, use https://"
		}
		return 0, err
	}
	defer resp.Body.Close()
	answer := bytes.NewBuffer(make([]byte, 0, min(max(resp.ContentLength, 0), maxAnswer)+bytes.MinRead))
	if _, err := answer.ReadFrom(io.LimitReader(resp.Body, maxAnswer)); err != nil {
		return 0, unanswered(ctx, method, err)
	}
	data := answer.Bytes()
	if resp.StatusCode != http.StatusOK {
		return 0, decodeError(resp.Status, data)
	}
	if warning := resp.Header.Get(apiv1.StaleHeader); warning != "" && c.OnStale != nil {
		c.OnStale(warning)
	}
	index, _ = strconv.ParseUint(resp.Header.Get(apiv1.IndexSeen), 10, 64)
	if out == nil {
		return index, nil
	}
	if octets, ok := out.(*apiv1.Octets); ok {
		*octets = data
		return index, nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return index, apiv1.Failure(apiv1.CodeFailed, "check that the address belongs to a hamgr host with a compatible version",
			"%s %s: invalid response: %v", method, c.base+path, err)
	}
	return index, nil
}

// unanswered tells a request that was never sent from one whose outcome is unknown.
func unanswered(ctx context.Context, method string, err error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	if request, ok := errors.AsType[*url.Error](err); ok { // it has the method and the URL, which say nothing that the caller does not know
		err = request.Err
	}
	if e, ok := errors.AsType[*apiv1.Error](err); ok {
		return e // whoever gives the identity knows better what is wrong with it
	}
	if errors.Is(err, fs.ErrPermission) {
		return apiv1.Failure(apiv1.CodeForbidden, "use sudo", "permission denied: only root and members of the group hamgr can use hamgr")
	}
	if errors.As(err, new(notSent)) {
		return hostFailure(apiv1.CodeUnreachable,
			"check that the host is up and that hamgr is running on it (systemctl status hamgr)",
			"cannot connect to hamgr: %v", err)
	}
	advice := "the request may have taken effect; check hamgr status before you retry"
	if method == http.MethodGet {
		advice = "check that the host is up, and try again"
	}
	return hostFailure(apiv1.CodeUnknown, advice, "no response from hamgr: %v", err)
}

func decodeError(status string, data []byte) *apiv1.Error {
	var body struct{ Error *apiv1.Error }
	if json.Unmarshal(data, &body) != nil || body.Error == nil || body.Error.Message == "" {
		return apiv1.Failure(apiv1.CodeFailed, "", "%s: %.200s", status, bytes.TrimSpace(data))
	}
	return body.Error
}

// Propose hands a command to the leader. Refusals of core.Apply come back as its errors,
// to be matched with errors.Is.
func (c *Client) Propose(ctx context.Context, cmd core.Command) error {
	return c.Do(ctx, http.MethodPost, "/v1/propose", cmd, nil)
}

// Status asks for the cluster as that node sees it.
func (c *Client) Status(ctx context.Context) (apiv1.Status, error) {
	return Get[apiv1.Status](ctx, c, "/v1/status")
}

// Nodes asks for the nodes.
func (c *Client) Nodes(ctx context.Context) ([]apiv1.NodeStatus, error) {
	return Get[[]apiv1.NodeStatus](ctx, c, "/v1/nodes")
}

// Events asks for the decisions after the index since; with wait it returns as soon as
// there is one, or after that time, of which no more than 30 s count.
func (c *Client) Events(ctx context.Context, since uint64, wait time.Duration) ([]core.Event, error) {
	path := fmt.Sprintf("/v1/events?since=%d", since)
	if wait > 0 {
		path += "&wait=" + wait.String()
	}
	return Get[[]core.Event](ctx, c, path)
}

// CheckGuest says what keeps a running domain of any node from being protected, and what makes its checkpoints slow.
func (c *Client) CheckGuest(ctx context.Context, domain string) ([]apiv1.CheckResult, error) {
	rows, err := Get[[]apiv1.CheckResult](ctx, c, "/v1/check?domain="+url.QueryEscape(domain))
	if err == nil && (len(rows) == 0 || rows[0].Name != apiv1.GuestRow(domain)) {
		return nil, c.tooOld(ctx, "check")
	}
	return rows, err
}

// guestPart is something of a guest that its host describes with an A, and changes for a Q. command and to name it in errors.
type guestPart[Q, A any] struct{ command, path, to string }

// ask only looks if q is nil.
func (p guestPart[Q, A]) ask(ctx context.Context, c *Client, domain, query string, q *Q) (answer A, err error) {
	if domain == "" {
		return answer, apiv1.Failure(apiv1.CodeBadRequest, "use the name shown by virsh list", "%s: the guest's name is empty", p.command)
	}
	method := http.MethodGet
	if q != nil {
		method = http.MethodPost
	}
	err = c.Do(ctx, method, "/v1/guests/"+url.PathEscape(domain)+p.path+query, q, &answer)
	if e, ok := errors.AsType[*apiv1.Error](err); ok && e.Code == apiv1.CodeNotFound && strings.HasPrefix(e.Message, "there is no "+method) {
		err = c.tooOld(ctx, p.to)
	}
	return answer, err
}

// tooOld is the error of a node that does not know a request.
func (c *Client) tooOld(ctx context.Context, to string) error {
	s, err := c.Status(ctx)
	if err != nil {
		return err
	}
	return apiv1.Failure(apiv1.CodeFailed, "upgrade hamgr on "+s.Node+" first", "hamgr on %s is too old to %s a guest", s.Node, to)
}

// Managers asks for them.
func (c *Client) Managers(ctx context.Context) (apiv1.Managers, error) {
	return Get[apiv1.Managers](ctx, c, "/v1/managers")
}

// AddManager gives a node a vote, RemoveManager takes it away; both return the new ones.
func (c *Client) AddManager(ctx context.Context, node string) (m apiv1.Managers, err error) {
	err = c.Do(ctx, http.MethodPost, managerPath(node), nil, &m)
	return m, err
}

// RemoveManager is AddManager's opposite.
func (c *Client) RemoveManager(ctx context.Context, node string) (m apiv1.Managers, err error) {
	err = c.Do(ctx, http.MethodDelete, managerPath(node), nil, &m)
	return m, err
}

// ChooseManagers has the cluster choose its managers by itself, until somebody adds or removes one.
func (c *Client) ChooseManagers(ctx context.Context) (m apiv1.Managers, err error) {
	err = c.Do(ctx, http.MethodPost, "/v1/managers", nil, &m)
	return m, err
}

// LogStatus asks how far a node's part in a cluster has got.
func (c *Client) LogStatus(ctx context.Context) (apiv1.LogStatus, error) {
	return Get[apiv1.LogStatus](ctx, c, "/v1/log-status")
}

// ReportLostLog tells the leader that n starts without its log.
func (c *Client) ReportLostLog(ctx context.Context, n core.Node) error {
	return c.Do(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(n.Name)+"/lost-log", n, nil)
}

func managerPath(node string) string { return "/v1/managers/" + url.PathEscape(node) }
