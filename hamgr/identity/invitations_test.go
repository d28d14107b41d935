package identity

import (
	"crypto/tls"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func joinInto(t *testing.T, token Token) (dir string, err error) {
	dir = filepath.Join(t.TempDir(), "identity")
	return dir, Join(t.Context(), dir, token, here, dial, func(netip.Addr, []byte) error { return nil })
}

func TestListAndRevoke(t *testing.T) {
	first := founded(t, "h1")
	gate := Gate{Dir: first, Admit: func(_, _, _ string) error { return nil }}
	at := serve(t, first, func(c *tls.Conn) { _, _ = gate.Welcome(c) })
	host, err := Invite(first, at, "h2", time.Hour)
	must(t, err)
	witness, err := InviteWitness(first, at, "w1", 2*time.Hour)
	must(t, err)
	_, err = Invite(first, at, "expired", -time.Hour)
	must(t, err)

	if err := RevokeTokens(first, host.PublicID(), "nonsense"); !errors.Is(err, ErrUnknownToken) {
		t.Errorf("got %v, want ErrUnknownToken", err)
	}
	list, err := Tokens(first)
	if err != nil || len(list) != 2 || list[0].ID != host.PublicID() || !list[1].Witness {
		t.Fatalf("got %+v, %v, want the tokens of h2 and w1", list, err)
	}
	must(t, RevokeTokens(first, host.PublicID()))
	if _, err := joinInto(t, host); !errors.Is(err, ErrRefused) {
		t.Errorf("a revoked token: got %v, want a refusal", err)
	}
	dir, err := joinInto(t, witness)
	must(t, err)
	who, err := Load(dir)
	must(t, err)
	if !who.Credential().Witness {
		t.Error("a witness's token: got the certificate of a host")
	}
}

func TestTokenSurvivesAFailedAdmission(t *testing.T) {
	first := founded(t, "h1")
	results := []error{errors.New("no leader"), nil}
	gate := Gate{Dir: first, Vacant: func(string) error { return nil }, Admit: func(_, _, _ string) (err error) {
		err, results = results[0], results[1:]
		return err
	}}
	token, err := InviteSeveral(first, serve(t, first, func(c *tls.Conn) { _, _ = gate.Welcome(c) }), 1, time.Hour)
	must(t, err)
	token.Node = "h2"
	if _, err := joinInto(t, token); err == nil {
		t.Fatal("got no error without a leader")
	}
	_, err = joinInto(t, token)
	must(t, err)
}

// The fake clock starts in the year 2000, like that of a host without a battery.
func TestLifetimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, err := NewAuthority("test")
		must(t, err)
		host, err := a.Identity("h1", here)
		must(t, err)
		if !host.Expires.Equal(never) {
			t.Errorf("a host: got the expiry date %v, want none", host.Expires)
		}
		text, _, err := a.User("viewer/ann", time.Hour)
		must(t, err)
		file := filepath.Join(t.TempDir(), "ann.pem")
		must(t, os.WriteFile(file, text, 0o600))
		a.cert.NotAfter = time.Now().Add(time.Hour) // as in earlier releases

		time.Sleep(2 * time.Hour)
		_, userErr := LoadUser(file)
		_, caErr := a.Identity("h2", here)
		for what, err := range map[string]error{
			"loading an expired user": userErr, "signing with an expired CA": caErr,
		} {
			if err == nil || !strings.Contains(err.Error(), "expired on 2000-01-01") {
				t.Errorf("%s: got %v, want the expiry date", what, err)
			}
		}
	})
}

func TestHostKeyOfAnEarlierClusterIsIgnored(t *testing.T) {
	dir := founded(t, "h1")
	old, err := Load(dir)
	must(t, err)
	must(t, old.DeleteAuthority())
	a, err := NewAuthority("new")
	must(t, err)
	must(t, a.Enroll(dir, "h1", here))
	current, err := Load(dir)
	must(t, err)
	if _, err := current.HostKey(); !errors.Is(err, ErrNoHostKey) {
		t.Errorf("got %v, want ErrNoHostKey", err)
	}
}
