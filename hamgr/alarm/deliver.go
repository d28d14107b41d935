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

// format describes the HTTP requests for one type of receiver.
type format struct {
	method      string // defaults to POST
	path        string
	contentType string // defaults to JSON
	tokenHeader string // defaults to Authorization
	list        bool   // the request body is a list of alarms
	acts        bool   // the receiver takes a failed host out of service, so it must not get an outdated host alarm
	perHost     bool   // the receiver keeps one alarm per type and host, not one per guest

	// body converts a notice. It returns nil if the receiver has no use for the notice.
	body func(Notice, destination) any
}

// destination is a receiver, with the names that identify the sender to it.
type destination struct {
	config.Receiver
	Cluster, Node string
	allRecipients string // the configured recipients of a mail receiver; To is one of them
}

var formats = map[string]format{
	"doctor":            {method: http.MethodPut, path: "/events", list: true, acts: true, body: doctor},
	"doctor-southbound": {path: "/events", acts: true, body: southbound},
	"vitrage":           {path: "/v1/event", tokenHeader: "X-Auth-Token", perHost: true, body: vitrage},
	"masakari":          {path: "/v1/notifications", tokenHeader: "X-Auth-Token", acts: true, body: masakari},
	"alertmanager":      {path: "/api/v2/alerts", list: true, body: alertmanager},
	"cloudevents":       {contentType: "application/cloudevents+json", body: cloudEvent},
	"webhook":           {body: webhook},
	"chat":              {body: chat},
	"discord":           {body: discord},
	"teams":             {body: teams},
}

// Delivery errors that retrying may never resolve. Any other error means that the receiver is down or not set up yet,
// and is retried indefinitely.
var (
	// errRefused is permanent for this alarm.
	errRefused = errors.New("the receiver rejected the alarm")
	// errFailed may be permanent for this alarm, while the receiver still accepts others.
	errFailed = errors.New("the receiver failed to process the alarm")
)

// retryAfterError is the error of a receiver that limits its rate, as chat services do.
type retryAfterError struct {
	error
	wait time.Duration
}

// maxRetryAfter caps the delay that a receiver can request.
const maxRetryAfter = 5 * time.Minute

// wants reports whether the receiver's format has a message for a notice.
func (s destination) wants(n Notice) bool {
	f, listed := formats[s.Type]
	return !listed || f.body(n, s) != nil
}

// deliver sends one notice to the receiver. If the receiver's format is a list, it can send several in one request.
func (s destination) deliver(ctx context.Context, list ...Notice) error {
	switch s.Type {
	case "syslog":
		return s.syslog(ctx, list[0])
	case "mail":
		return s.mail(ctx, list[0])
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
	return s.send(ctx, f, bodies[0])
}

// send makes one HTTP request.
func (s destination) send(ctx context.Context, f format, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	at := s.URL
	if f.path != "" {
		at = strings.TrimSuffix(strings.TrimSuffix(at, "/"), f.path) + f.path
	}

	req, err := http.NewRequestWithContext(ctx, cmp.Or(f.method, http.MethodPost), at, bytes.NewReader(text))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", cmp.Or(f.contentType, "application/json"))
	if err := s.authorize(req, f); err != nil {
		return err
	}

	client, err := s.client()
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if u, ok := errors.AsType[*url.Error](err); ok { // drop the URL, whose path may contain a secret
		err = u.Err
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return s.checkResponse(resp)
}

// checkResponse converts an HTTP status to one of the delivery errors, or to nil.
func (s destination) checkResponse(resp *http.Response) error {
	code := resp.StatusCode
	answer := fmt.Errorf("the receiver responded with %s", resp.Status)
	switch to, _ := resp.Location(); {
	case code < 300:
		return nil
	case code < 400 && to != nil:
		return fmt.Errorf("%w and redirects to %s://%s", answer, to.Scheme, to.Host)
	case code == http.StatusConflict && s.Type == "masakari":
		return masakariConflict(resp.Body)
	case code == http.StatusBadRequest && s.Type == "webhook":
		return fmt.Errorf("%w: %s; a chat service may need type chat, discord or teams", errRefused, resp.Status)
	case slices.Contains([]int{400, 405, 406, 409, 410, 413, 415, 422}, code):
		return fmt.Errorf("%w: %s", errRefused, resp.Status)
	case code == 500 || code == 501:
		return fmt.Errorf("%w: %s", errFailed, resp.Status)
	}
	if seconds, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil {
		return retryAfterError{answer, min(time.Duration(seconds)*time.Second, maxRetryAfter)}
	}
	return answer
}

// token reads token_file. It does so every time, because some tokens expire after an hour.
func (s destination) token() (string, error) {
	text, err := os.ReadFile(s.TokenFile)
	if err != nil {
		return "", fmt.Errorf("token_file: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
}

// authorize adds the token to a request. If the URL contains a user name, the token is that user's password.
func (s destination) authorize(req *http.Request, f format) error {
	if s.TokenFile == "" {
		return nil
	}
	switch token, err := s.token(); {
	case err != nil:
		return err
	case token == "" || strings.ContainsAny(token, "\r\n"):
		return fmt.Errorf("token_file: %s must contain one line with the token", s.TokenFile)
	case f.tokenHeader != "":
		req.Header.Set(f.tokenHeader, token)
	case req.URL.User != nil:
		req.SetBasicAuth(req.URL.User.Username(), token)
	default:
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return nil
}

// client returns a client without keep-alive, because an idle connection to a receiver that has since failed would
// delay the next alarm.
func (s destination) client() (*http.Client, error) {
	trust, err := s.tls()
	if err != nil {
		return nil, err
	}
	return &http.Client{
		Transport: &http.Transport{
			Proxy:             http.ProxyFromEnvironment,
			DisableKeepAlives: true,
			TLSClientConfig:   trust,
			DialContext:       dialer.DialContext,
		},
		// A redirect that turns the request into a GET drops the alarm, and credentials must not reach another server.
		CheckRedirect: func(req *http.Request, via []*http.Request) error {
			if req.Method != via[0].Method || s.TokenFile != "" || via[0].URL.User != nil || len(via) > 3 {
				return http.ErrUseLastResponse
			}
			return nil
		},
	}, nil
}

var dialer = net.Dialer{Timeout: 2 * time.Second}

// tls returns a configuration that trusts ca_file, or nil to use the system's certificates.
func (s destination) tls() (*tls.Config, error) {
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
