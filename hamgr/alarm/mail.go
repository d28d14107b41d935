package alarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	netmail "net/mail"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/hamgr/hamgr/hamgr/config"
)

// mailRetryDelay is the pause after a server has refused a login, or has deferred a mail. Many servers lock out
// clients that keep trying.
const mailRetryDelay = time.Minute

// perRecipient splits a mail receiver into one receiver for each address, so that an unknown or full mailbox neither
// drops nor delays the alarms of the others. Other receivers are returned as they are.
func perRecipient(r config.Receiver) []config.Receiver {
	addresses, err := netmail.ParseAddressList(r.To)
	if err != nil || len(addresses) < 2 {
		return []config.Receiver{r}
	}
	var list []config.Receiver
	for _, to := range addresses {
		r.To = to.String()
		list = append(list, r)
	}
	return list
}

// firstAddress returns the first address of a list without its display name, or "" if there is none.
func firstAddress(list string) string {
	addresses, err := netmail.ParseAddressList(list)
	if err != nil || len(addresses) == 0 {
		return ""
	}
	return addresses[0].Address
}

// mail sends one message for a notice. The default sender is the first configured recipient. Servers that verify
// senders reject that address once its mailbox is closed, so the recipient's own address is tried next.
func (s destination) mail(ctx context.Context, n Notice) error {
	own := firstAddress(s.To)
	from := cmp.Or(s.From, firstAddress(s.allRecipients), own)
	err := s.mailFrom(ctx, from, n)
	if errors.Is(err, errRefused) && s.From == "" && from != own {
		return s.mailFrom(ctx, own, n)
	}
	return err
}

func (s destination) mailFrom(ctx context.Context, from string, n Notice) error {
	m, err := s.message(from, n)
	if err != nil {
		return fmt.Errorf("%w: %w", errRefused, err)
	}
	err = s.submit(ctx, m, plainOrLogin)
	if errors.Is(err, errNoPlainAuth) {
		err = s.submit(ctx, m, anyMechanism)
	}
	refusal, answered := errors.AsType[*mail.SendError](err)
	switch {
	case err == nil || m.IsDelivered():
		return nil
	case answered && refusal.ErrorCode() >= 500:
		return fmt.Errorf("%w: %w", errRefused, err)
	case answered || strings.Contains(err.Error(), "AUTH"):
		return retryAfterError{err, mailRetryDelay}
	}
	return err
}
