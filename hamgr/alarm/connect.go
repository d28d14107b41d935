package alarm

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"time"
)

// token reads token_file. It does so every time, because some tokens expire after an hour.
func (s destination) token() (string, error) {
	text, err := os.ReadFile(s.TokenFile)
	if err != nil {
		return "", fmt.Errorf("token_file: %w", err)
	}
	return strings.TrimSpace(string(text)), nil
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
