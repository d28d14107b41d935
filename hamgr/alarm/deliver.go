package alarm

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/config"
)

// format is how one type of receivers that speak HTTP wants its alarms.
type format struct {
	method, path string
	content      string                    // JSON's if empty
	list         bool                      // a request has a list of bodies
	token        string                    // the header for the token: Authorization if empty
	known        bool                      // 409 says that the receiver has it already, or that the host is on maintenance there
	acts         bool                      // it takes a host out of service, so it is not told late of one that is back
	perHost      bool                      // it knows one alarm for each type and host, whatever guests there are
	body         func(Notice, sources) any // nil: the receiver has no use for the notice
}

// sources is what formats tell beside the notice.
type sources struct {
	config.Receiver
	Cluster, Node string
	allTo         string // the configured recipients of a mail receiver; To is one of them
}

var formats = map[string]format{
	"doctor":            {method: http.MethodPut, path: "/events", list: true, acts: true, body: doctor},
	"doctor-southbound": {method: http.MethodPost, path: "/events", acts: true, body: southbound},
	"vitrage":           {method: http.MethodPost, path: "/v1/event", token: "X-Auth-Token", perHost: true, body: vitrage},
	"masakari":          {method: http.MethodPost, path: "/v1/notifications", token: "X-Auth-Token", known: true, acts: true, body: masakari},
	"alertmanager":      {method: http.MethodPost, path: "/api/v2/alerts", list: true, body: alertmanager},
	"cloudevents":       {method: http.MethodPost, content: "application/cloudevents+json", body: cloudEvent},
	"webhook":           {method: http.MethodPost, body: webhook},
	"chat":              {method: http.MethodPost, body: chat},
	"discord":           {method: http.MethodPost, body: discord},
	"teams":             {method: http.MethodPost, body: teams},
}

// The kinds of failures. All others are of a receiver that is away, or not set up yet: they end some day.
var (
	errRefused = errors.New("the receiver rejected the alarm")          // and would do so again
	errFailed  = errors.New("the receiver failed to process the alarm") // and may do so again, while it takes others
)

// errBusy is of a receiver that says for how long it wants to be left alone, as chats do.
type errBusy struct {
	error
	wait time.Duration
}

// longestWait is for receivers that ask for more.
const longestWait = 5 * time.Minute

// wants reports whether the receiver's format has a message for a notice.
func (s sources) wants(n Notice) bool {
	f, listed := formats[s.Type]
	return !listed || f.body(n, s) != nil
}

// deliver tells a receiver, in one request where it takes lists.
func (s sources) deliver(ctx context.Context, list ...Notice) error {
	if send := map[string]func(context.Context, Notice) error{"syslog": s.syslog, "mail": s.mail}[s.Type]; send != nil {
		for _, n := range list {
			if err := send(ctx, n); err != nil {
				return err
			}
		}
		return nil
	}
	f := formats[s.Type]
	var bodies []any
	for _, n := range list {
		if body := f.body(n, s); body != nil {
			bodies = append(bodies, body)
		}
	}
	if len(bodies) == 0 {
		return nil
	}
	if f.list {
		return s.send(ctx, f, bodies)
	}
	for _, body := range bodies {
		if err := s.send(ctx, f, body); err != nil {
			return err
		}
	}
	return nil
}

func (s sources) send(ctx context.Context, f format, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	at := s.URL
	if f.path != "" {
		at = strings.TrimSuffix(strings.TrimSuffix(at, "/"), f.path) + f.path
	}
	req, err := http.NewRequestWithContext(ctx, f.method, at, bytes.NewReader(text))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", cmp.Or(f.content, "application/json"))
	if err := s.authorize(req, f); err != nil {
		return err
	}
	client, err := s.client()
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if u, ok := errors.AsType[*url.Error](err); ok { // without the URL, which may have a secret in its path
		err = u.Err
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return s.judge(resp, f)
}

func (s sources) judge(resp *http.Response, f format) error {
	code := resp.StatusCode
	answer := fmt.Errorf("the receiver responded with %s", resp.Status)
	switch to, _ := resp.Location(); {
	case code < 300:
		return nil
	case code < 400 && to != nil:
		return fmt.Errorf("%w and redirects to %s://%s", answer, to.Scheme, to.Host)
	case code == http.StatusConflict && f.known:
		return onMaintenance(resp.Body)
	case code == http.StatusBadRequest && s.Type == "webhook":
		return fmt.Errorf("%w: %s; a chat service may need type chat, discord or teams", errRefused, resp.Status)
	case slices.Contains([]int{400, 405, 406, 409, 410, 413, 415, 422}, code):
		return fmt.Errorf("%w: %s", errRefused, resp.Status)
	case code == 500 || code == 501:
		return fmt.Errorf("%w: %s", errFailed, resp.Status)
	}
	if seconds, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil {
		return errBusy{answer, min(time.Duration(seconds)*time.Second, longestWait)}
	}
	return answer
}

// authorize reads the token anew each time: some are good for an hour only. If the URL names a user, it is that user's password.
func (s sources) authorize(req *http.Request, f format) error {
	if s.TokenFile == "" {
		return nil
	}
	text, err := os.ReadFile(s.TokenFile)
	token := strings.TrimSpace(string(text))
	switch {
	case err != nil:
		return fmt.Errorf("token_file: %w", err)
	case token == "" || strings.ContainsAny(token, "\r\n"):
		return fmt.Errorf("token_file: %s must contain one line with the token", s.TokenFile)
	case f.token != "":
		req.Header.Set(f.token, token)
	case req.URL.User != nil:
		req.SetBasicAuth(req.URL.User.Username(), token)
	default:
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return nil
}

// client keeps no connection: one that was left open to a receiver that has died since would cost the next alarm its time.
func (s sources) client() (*http.Client, error) {
	trust, err := s.tls()
	if err != nil {
		return nil, err
	}
	return &http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: trust, DialContext: dialer.DialContext},
		// An alarm that becomes a GET on its way has told nobody, and a token or a password is for this receiver alone.
		CheckRedirect: func(req *http.Request, via []*http.Request) error {
			if req.Method != via[0].Method || s.TokenFile != "" || via[0].URL.User != nil || len(via) > 3 {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}, nil
}

var dialer = net.Dialer{Timeout: 2 * time.Second}

func (s sources) tls() (*tls.Config, error) {
	if s.CAFile == "" {
		return nil, nil
	}
	text, err := os.ReadFile(s.CAFile)
	if err != nil {
		return nil, fmt.Errorf("ca_file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("ca_file: %s contains no certificate in PEM format", s.CAFile)
	}
	return &tls.Config{RootCAs: pool}, nil
}
