package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/beevik/etree"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/storageid"
	"github.com/hamgr/hamgr/internal/wait"
)

// libvirt knows a set-aside image below an overlay by the owner's name, so that both of the guest's definitions have that
// name after the merge. QEMU keeps a file open whatever it is called. The name is therefore only lent to the image: while
// QEMU starts, and during a merge, for which QEMU opens the image again.
//
// A loan is not recorded, so a failover needs no space for it. The image still counts as set aside, and is recognized under
// either name. TidyOwn takes back a name that a crash has left.
//
// If a name cannot be lent, the guest starts with the set-aside name, as all did below level 15. Its image then keeps
// that name for as long as that QEMU runs; see alignNames.

const (
	// lendLimit is how long a start waits for the names of a guest's images.
	lendLimit = 5 * time.Second
	// loanPatience is how long a reader of an image waits for the end of a start.
	loanPatience = 10 * time.Second
)

// loans counts the users of each lent name, and ending those who are taking it back, by the image's set-aside name.
var loans, ending = loanCounts{counts: map[string]int{}}, loanCounts{counts: map[string]int{}}

type loanCounts struct {
	mu     sync.Mutex
	counts map[string]int
}

// add changes the count of an image, and returns the result.
func (l *loanCounts) add(aside string, n int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts[aside] += n; l.counts[aside] == 0 {
		delete(l.counts, aside)
	}
	return l.counts[aside]
}

// AwaitSetAside returns once the image with a set-aside name is likely to have it, because no QEMU is starting on it.
func AwaitSetAside(ctx context.Context, aside string) {
	wait.Within(ctx, loanPatience, drainPoll, func() bool { return loans.add(aside, 0) == 0 && ending.add(aside, 0) == 0 })
}

// isLent reports whether a set-aside image is known to have the owner's name at the moment.
func (o Own) isLent(ctx context.Context) bool {
	if !o.IsAside {
		return false
	}
	entry, err := lookAt(ctx, o.Aside)
	return err == nil && !entry.exists && o.resolve(ctx, o.Name).State == storageid.Present
}

// AtEitherName calls read with the name that a set-aside image has. It repeats that if a loan begins or ends meanwhile.
func AtEitherName[T any](ctx context.Context, o Own, read func(path string) (T, error)) (T, error) {
	result, err := read(o.Aside)
	if !errors.Is(err, fs.ErrNotExist) {
		return result, err
	}
	switch answer := o.resolve(ctx, o.Name); {
	case errors.Is(answer.Err, storageid.ErrStalled):
		return result, answer.Err
	case answer.State == storageid.Present:
		if result, err = read(o.Name); !errors.Is(err, fs.ErrNotExist) {
			return result, err
		}
	}
	return read(o.Aside)
}

// find is resolve for both names of a set-aside image.
func (o Own) find(ctx context.Context) storageid.Answer {
	answer := o.resolve(ctx, o.Aside)
	if answer.State == storageid.Present {
		return answer
	}
	if lent := o.resolve(ctx, o.Name); lent.State == storageid.Present || errors.Is(lent.Err, storageid.ErrStalled) {
		return lent
	}
	return o.resolve(ctx, o.Aside)
}

// Loan is the use of the owner's names by one start.
type Loan struct {
	host   *virt.Host
	uuid   string
	images []Own
}

// Lend gives the set-aside images below a definition's overlays their owner's names, and puts the names that they have
// then into the definition. The caller must end the loan once QEMU has started, or has failed to.
func Lend(ctx context.Context, h *virt.Host, t guestxml.Tree) *Loan {
	ctx, cancel := context.WithTimeout(ctx, lendLimit)
	defer cancel()
	l := &Loan{host: h, uuid: uuidIn(t)}
	bases := basesIn(h, t)
	lent := make([]bool, len(bases))
	for _, b := range bases {
		loans.add(b.Aside, 1)
		l.images = append(l.images, b.Own)
	}
	if len(bases) == 0 {
		return l
	}

	err := editOwn(ctx, h, l.uuid, func(e *ownEdit) (err error) {
		for i, b := range bases {
			failure := e.withAside(b.Aside, func(o *Own) error { return e.lend(ctx, o) })
			lent[i], err = failure == nil, errors.Join(err, failure)
		}
		return err
	})
	if err != nil {
		h.Log.Warn("libvirt will know an image by its set-aside name until the guest stops", "uuid", l.uuid, "cause", err)
	}

	for i, b := range bases {
		if lent[i] {
			b.useOwnersName()
			b.useOwnersVolume(ctx, h)
		} else {
			setPath(b.source, b.Location(), b.Block)
		}
	}
	return l
}

// End takes the names back, unless another start or a merge needs them.
func (l *Loan) End(ctx context.Context) {
	for _, o := range l.images {
		ending.add(o.Aside, 1)
		loans.add(o.Aside, -1)
	}
	if len(l.images) > 0 {
		takeBackNames(ctx, l.host, l.uuid)
	}
	for _, o := range l.images {
		ending.add(o.Aside, -1)
	}
}

// LendFor is Lend for a guest that is about to be booted from its persistent definition.
func LendFor(ctx context.Context, h *virt.Host, name string) (*Loan, error) {
	text, t, err := h.ReadDefinition(ctx, name)
	if err != nil {
		return nil, err
	}
	before := t.String()
	l := Lend(ctx, h, t)
	if t.String() != before {
		if err := h.Redefine(ctx, name, text, t.String()); err != nil {
			l.End(ctx)
			return nil, err
		}
	}
	return l, nil
}

// LendToResume is LendFor for a guest that may have saved memory. That contains a copy of the definition, so each image
// must have the name that it had at the guest's last start.
func LendToResume(ctx context.Context, h *virt.Host, name string) (*Loan, error) {
	_, t, err := h.ReadDefinition(ctx, name)
	if err != nil {
		return nil, err
	}
	bases := basesIn(h, t)
	if len(bases) == 0 {
		return &Loan{}, nil
	}
	switch g, err := lookUpGuest(ctx, h, uuidIn(t)); {
	case err != nil:
		return nil, err
	case !g.saved:
		return LendFor(ctx, h, name)
	}

	for _, b := range bases {
		if nameOf(b.source) == b.Aside {
			b.source.Remove()
		}
	}
	l := Lend(ctx, h, t)
	for _, b := range basesIn(h, t) {
		if nameOf(b.source) == b.Aside {
			l.End(ctx)
			return nil, fmt.Errorf("%s did not get the name %s, which its saved memory needs; move away any image that has it",
				b.Aside, b.Path)
		}
	}
	return l, nil
}

// avoidTakenName puts an image's set-aside name into the definition of a guest that is off, because another file has the
// owner's. virsh start would otherwise lay the guest's overlay on top of that file.
func (e *ownEdit) avoidTakenName(ctx context.Context, o Own) error {
	g, err := lookUpGuest(ctx, e.host, e.uuid)
	if err != nil || g.name == "" || g.live != nil || g.saved {
		return err
	}
	text, t, err := e.host.ReadDefinition(ctx, g.name)
	if err != nil {
		return err
	}
	for _, b := range basesIn(e.host, t) {
		if b.Aside == o.Aside && nameOf(b.source) != o.Aside {
			setPath(b.source, o.Aside, o.Block)
			return e.host.Redefine(ctx, g.name, text, t.String())
		}
	}
	return nil
}

// UseOwnersNames puts the owner's names into a definition that is not about to be started.
func UseOwnersNames(h *virt.Host, t guestxml.Tree) {
	for _, b := range basesIn(h, t) {
		b.useOwnersName()
	}
}

// UseSetAsideNames prepares a definition that libvirt starts without a loan, and reports whether it has changed t.
func UseSetAsideNames(h *virt.Host, t guestxml.Tree) (changed bool) {
	for _, b := range basesIn(h, t) {
		changed = changed || nameOf(b.source) != b.Aside
		setPath(b.source, b.Aside, b.Block)
	}
	return changed
}

// definedBase is a set-aside image that a definition has as a backing file.
type definedBase struct {
	Own
	source *etree.Element
}

func uuidIn(t guestxml.Tree) string { return t.SelectElement("uuid").NotNil().Text() }

// basesIn omits the devices that keep their names. If the record cannot be read, the definition stays as it is.
func basesIn(h *virt.Host, t guestxml.Tree) (bases []definedBase) {
	sources := t.FindElements("devices/disk//backingStore/source")
	if len(sources) == 0 {
		return nil
	}
	r, _ := LoadOwn(h, uuidIn(t))
	for _, source := range sources {
		overlay := nameOf(source.Parent().Parent().SelectElement("source").NotNil())
		if !h.Images.Owns(overlay) { // The owner's own files may lie on a new image of that name.
			continue
		}
		named := slices.DeleteFunc(slices.Clone(r.Images), func(o Own) bool { return !o.IsAside || o.Name == "" || !o.Is(nameOf(source)) })
		// The disk may have had several images of that name. An overlay on a share lies on one that is not set aside.
		if len(named) > 1 || len(named) == 1 && filepath.Base(overlay) == overlayName(targetOf(source)) {
			o, _ := readOverlay(context.Background(), "", "", overlay)
			named = slices.DeleteFunc(named, func(own Own) bool { return own.Aside != o.base })
		}
		if len(named) == 1 {
			bases = append(bases, definedBase{named[0], source})
		}
	}
	return bases
}

// targetOf returns the target of the <disk> element that contains e.
func targetOf(e *etree.Element) string {
	for e.Tag != "disk" {
		e = e.Parent()
	}
	return virt.TargetDev(e)
}

// withAside calls edit with the set-aside image of that name.
func (e *ownEdit) withAside(aside string, edit func(*Own) error) error {
	i := slices.IndexFunc(e.Images, func(o Own) bool { return o.IsAside && o.Aside == aside })
	if i < 0 {
		return fmt.Errorf("%s is no longer set aside", aside)
	}
	return edit(&e.Images[i])
}

// lend renames a set-aside image, unless it has its name already. Errors: errNameTaken.
func (e *ownEdit) lend(ctx context.Context, o *Own) (err error) {
	if o.Name == "" || o.isLent(ctx) {
		return nil
	}
	if o.Repairing { // Its QEMU uses the other name.
		return ErrRepairing
	}
	if err := errors.Join(o.Check(ctx).Err, o.CheckNameFree(ctx, e.uuid)); err != nil {
		return err
	}
	if o.resolve(ctx, o.Aside).State != storageid.Present { // Its storage has been copied.
		if o.ID, err = storageid.Identify(ctx, o.Aside); err != nil {
			return err
		}
		if err := e.save(); err != nil {
			return err
		}
	}

	if err := ctx.Err(); err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx) // A rename that was abandoned would still happen, and QEMU would miss the image.
	if err := o.rename(ctx, o.Aside, o.Name); err != nil {
		return err
	}
	if err := o.resolve(ctx, o.Path).Err; err != nil { // The owner's link leads elsewhere now.
		return errors.Join(err, o.rename(ctx, o.Name, o.Aside))
	}
	return nil
}

// takeBackNames sets aside a guest's images whose loans have ended, even if ctx has. TidyOwn repeats that after an error.
func takeBackNames(ctx context.Context, h *virt.Host, uuid string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lendLimit)
	defer cancel()
	r, err := LoadOwn(h, uuid)
	if slices.ContainsFunc(r.Images, func(o Own) bool { return o.isLent(ctx) }) {
		err = editOwn(ctx, h, uuid, func(e *ownEdit) (err error) {
			for _, o := range e.Images {
				if o.isLent(ctx) && !e.isOnLoan(o) {
					err = errors.Join(err, e.takeBack(ctx, o))
				}
			}
			return err
		})
	}
	if err != nil {
		h.Log.Warn("an outdated image may keep its name; retrying", "uuid", uuid, "err", err)
	}
}

// isOnLoan reports whether a start or a merge may need an image's name.
func (e *ownEdit) isOnLoan(o Own) bool {
	notes, err := mergeNotes(e.host, e.uuid)
	return loans.add(o.Aside, 0) > 0 || err != nil || slices.ContainsFunc(notes, func(n mergeNote) bool { return n.Target == o.Target })
}

func (e *ownEdit) takeBack(ctx context.Context, o Own) error {
	if !o.Block { // AppArmor knows a device by its number.
		if err := allowReadsInAppArmor(ctx, e.uuid, o.Name, filepath.Base(o.Aside)); err != nil {
			return err
		}
	}
	return o.rename(ctx, o.Name, o.Aside)
}

// giveNameForMerge puts the image where its QEMU will open it again. The merge's note keeps it there.
// Errors: errNameTaken.
func (o ownOverlay) giveNameForMerge(ctx context.Context, h *virt.Host, uuid string) error {
	return editImage(ctx, h, uuid, o.target, func(e *ownEdit, own *Own) error {
		switch {
		case o.known != own.Aside:
			return e.lend(ctx, own)
		case own.isLent(ctx):
			return e.takeBack(ctx, *own)
		}
		return own.CheckNameFree(ctx, uuid)
	})
}
