package alarm

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxRetryAfter caps the delay that a receiver can request.
const maxRetryAfter = 5 * time.Minute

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
