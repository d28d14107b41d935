package agent

import (
	"context"
	"errors"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/internal/shell"
)

// lookup finds a guest of this host. Its error says so if a user's private session has the guest.
func (a *Agent) lookup(ctx context.Context, name string) (virt.Info, error) {
	if err := a.up(ctx); err != nil {
		return virt.Info{}, err
	}
	i, err := a.node.Libvirt.Lookup(ctx, name)
	if user := virt.SessionOwner(name); user != "" && errors.Is(err, virt.ErrNoDomain) {
		advice := "hamgr protects only guests of qemu:///system, which root sees in virsh list; " +
			"define the guest there. " +
			"As " + user + ", virsh -c qemu:///session dumpxml " + shell.Arg(name) + " prints its definition"
		err = apiv1.Failure(apiv1.CodeNotFound, advice,
			"%s is in the private libvirt session of the user %s", name, user)
	}
	return i, err
}

// Definition returns the XML with which another host can start the guest. It includes secrets.
func (a *Agent) Definition(ctx context.Context, name string) (string, error) {
	i, err := a.lookup(ctx, name)
	if err != nil {
		return "", err
	}
	return i.Definition()
}
