package definition

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/hamgr/hamgr/hamgr/domain/guestxml"
	"github.com/hamgr/hamgr/hamgr/domain/image"
)

// review finds the access to the host that the new definition would add. It examines the definition in its final
// form, with a random path in place of the files that the restore creates.
func (p *RestorePlan) review(ctx context.Context, granted []guestxml.Access) error {
	placeholder := "/" + rand.Text()
	files := map[string]string{}
	for _, target := range p.from.Targets {
		files[target] = placeholder
	}
	if p.from.Firmware.Variables != nil {
		files[image.NVRAMTarget] = placeholder
	}

	text, err := p.Definition(files)
	if err != nil {
		return err
	}
	t, err := guestxml.ReadTree(text)
	if err != nil {
		return err
	}
	_ = image.ResolveTree(ctx, p.host, t) // A volume that is not resolved counts as a privilege.

	currentVariables := p.tree.FindElement("os/nvram").NotNil().Text()
	for _, a := range t.HostAccess(placeholder) {
		switch {
		case slices.Contains(granted, a), currentVariables != "" && a.What == "nvram: "+currentVariables:
		case a.ReadOnlyFile != "" && isPublic(a.ReadOnlyFile):
			p.Reads = append(p.Reads, a.What)
		default:
			p.Privileges = append(p.Privileges, a.What)
		}
	}
	return nil
}
