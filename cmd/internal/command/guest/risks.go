package guest

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

// confirmRisks handles the error err of a request for a guest. If the request lacks consent to risks, and there is a
// terminal, it asks for that. If the user agrees, it returns the codes to accept. Otherwise it returns the error to
// report. --yes gives no consent, because it does not say to what.
func confirmRisks(cmd *cobra.Command, guest string, err error) (accept []string, _ error) {
	e, ok := errors.AsType[*apiv1.Error](err)
	if !ok || e.Accept == "" {
		return nil, err
	}
	if cmd.Name() == "apply" { // Its next run would withdraw a consent that is not in its file.
		return nil, acceptInFile(e, guest)
	}
	if !command.Interactive(cmd) {
		return nil, withAlternative(e, "run "+commandWithConsent(cmd, guest, e.Accept))
	}

	if err := command.Confirm(cmd, "%s.\nTo avoid this, %s.\nThe guest will be protected with --accept %s.",
		e.Message, cmp.Or(e.Remedy, e.Advice), e.Accept); err != nil {
		return nil, err
	}
	return strings.Split(e.Accept, ","), nil
}

// changeWithConsent changes a guest's policy, and asks for consent if a new mode has risks.
func (a *app) changeWithConsent(cmd *cobra.Command, guest string, q apiv1.ChangeRequest) (core.Protection, error) {
	p, err := a.Client().Change(cmd.Context(), guest, q, false)
	accept, err := confirmRisks(cmd, guest, err)
	if accept == nil {
		return p, err
	}
	q.Accept = &accept
	return a.Client().Change(cmd.Context(), guest, q, false)
}

// acceptInFile adapts the advice of a refusal for lack of consent to hamgr apply. It returns other errors unchanged.
func acceptInFile(e *apiv1.Error, guest string) *apiv1.Error {
	if e.Accept == "" {
		return e
	}
	return withAlternative(e, fmt.Sprintf("add accept: [%s] to the options of %s", e.Accept, guest))
}

// withAlternative replaces the part of a refusal's advice that says how to give consent.
func withAlternative(e *apiv1.Error, how string) *apiv1.Error {
	adapted := *e
	adapted.Advice = cmp.Or(e.Remedy, e.Advice) + "; or, to accept this, " + how
	return &adapted
}

// commandWithConsent returns the hamgr protect that does for one guest what the running command does, with consent.
func commandWithConsent(cmd *cobra.Command, guest, accept string) string {
	words := []string{"hamgr protect"}
	if cmd.Name() == "mode" {
		words = append(words, "--mode="+shell.Quote(cmd.Flags().Arg(1)))
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value, text := f.Value, f.Value.String()
		if l, ok := value.(*listFlag); ok {
			value = l.Value
		}
		if list, ok := value.(pflag.SliceValue); ok {
			text = strings.Join(list.GetSlice(), ",")
		}
		switch {
		case f.Name == "accept":
		case f.NoOptDefVal != "" && text == f.NoOptDefVal:
			words = append(words, "--"+f.Name)
		default:
			words = append(words, "--"+f.Name+"="+shell.Quote(text))
		}
	})
	return strings.Join(append(words, "--accept", accept, shell.Arg(guest)), " ")
}
