package localguests

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/agent/protocol"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
)

// This file tracks the libvirt definitions that guests leave behind when they move to another host, so that
// staledefinitions.go can remove them. While a protected guest runs here, hamgr records its definition
// (definition.Record). Only recorded definitions are ever removed. A guest's owner is the host that has it now.

var (
	definitionTask = &kind{failure: "could not update the definition of a guest; retrying", limited: true}
	cleanUpTask    = &kind{failure: "could not clean up after guests that are no longer defined; retrying"}
)

// definitionMemo is what has been done for one domain, so that it is not repeated in every round. Only that domain's
// definitionTask uses it.
type definitionMemo struct {
	labelled     label
	recorded     protectionVersion
	optionsUsed  protectionVersion
	retryRemoval time.Time
}

// label says whether a domain's title warns that the guest is elsewhere. It is checked again when the domain changes.
type label struct {
	domain    virt.Summary
	elsewhere bool
}

// protectionVersion identifies the state of a protection in which a step was done.
type protectionVersion struct {
	uuid       string
	generation uint64
	phase      core.Phase
}

func (r *Reconciler) startDefinitions(ctx context.Context, v view) {
	memos := map[string]*definitionMemo{}
	for name, d := range v.domains {
		memo := r.definitions[name]
		if memo == nil {
			memo = &definitionMemo{}
		}
		memos[name] = memo

		r.tasks.start(ctx, task{definitionTask, name}, func(ctx context.Context) error {
			// The steps are independent, so each one runs even if another has failed.
			labelErr := r.labelDefinition(ctx, v.state, name, d, memo)
			recordErr := r.recordDefinition(ctx, v.state, name, d, memo)
			optionsErr := r.forgetRestoredOptions(v.state.Protections[name], d, memo)
			return errors.Join(labelErr, recordErr, optionsErr, r.tryRemoval(ctx, name, d, memo))
		})
	}
	r.definitions = memos

	r.tasks.start(ctx, task{kind: cleanUpTask}, func(ctx context.Context) error { return r.cleanUpRecords(ctx, v) })
}

// labelDefinition puts a warning into the title of a definition whose guest is protected on another host, and removes
// it from any other.
func (r *Reconciler) labelDefinition(
	ctx context.Context, s core.State, name string, d virt.Summary, memo *definitionMemo,
) error {
	p := s.Protections[name]
	want := label{domain: d, elsewhere: p.UUID == d.UUID && p.Primary != r.node.Name}
	if memo.labelled == want {
		return nil
	}

	memo.labelled = label{}
	err := r.host.LabelDefinition(ctx, name, want.elsewhere)
	if errors.Is(err, virt.ErrNoDomain) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("label the definition: %w", err)
	}
	memo.labelled = want
	return nil
}

// recordDefinition records the definition of a guest that runs here. It does so again for each generation and phase,
// because hamgr itself changes the disks when it starts protecting a guest.
func (r *Reconciler) recordDefinition(
	ctx context.Context, s core.State, name string, d virt.Summary, memo *definitionMemo,
) error {
	p := s.Protections[name]
	now := protectionVersion{p.UUID, p.Generation, p.Phase}
	if !d.Active || memo.recorded == now {
		return nil
	}
	if do, _ := protocol.DefinitionOf(r.node.Name, p.UUID, false, narrow(s, name, p.UUID)); do != protocol.NoteIt {
		return nil
	}

	if err := r.host.RecordDefinition(ctx, name); err != nil {
		return fmt.Errorf("record the definition: %w", err)
	}
	memo.recorded = now
	return nil
}

// forgetRestoredOptions deletes the options from a guest's backup once its protection has taken them over for good. A
// failed first sync ends the protection, and the next attempt needs them again.
func (r *Reconciler) forgetRestoredOptions(p core.Protection, d virt.Summary, memo *definitionMemo) error {
	now := protectionVersion{p.UUID, p.Generation, p.Phase}
	established := p.Phase == core.Protected || p.Phase == core.Off
	if !established || p.UUID != d.UUID || p.Primary != r.node.Name || memo.optionsUsed == now {
		return nil
	}
	if err := r.host.ForgetRestoredOptions(p.UUID); err != nil {
		return fmt.Errorf("delete the options from its backup: %w", err)
	}
	memo.optionsUsed = now
	return nil
}

// cleanUpRecords removes what is left of the recorded definitions that libvirt no longer has.
func (r *Reconciler) cleanUpRecords(ctx context.Context, v view) error {
	defined := map[string]bool{}
	for _, d := range v.domains {
		defined[d.UUID] = true
	}

	var errs []error
	for _, uuid := range r.host.RecordedDefinitions() {
		if defined[uuid] {
			continue
		}
		if err := r.host.CleanUpDefinition(ctx, uuid); err != nil {
			errs = append(errs, fmt.Errorf("guest %s: %w", uuid, err))
		}
	}
	return errors.Join(errs...)
}

// narrow shortens the search for a UUID among all protections of the cluster. Unless the guest has been renamed, the
// result has only its protection.
func narrow(s core.State, name, uuid string) core.State {
	if p := s.Protections[name]; p.UUID == uuid {
		s.Protections = map[string]core.Protection{name: p}
	}
	return s
}
