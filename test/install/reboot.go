package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/testbed"
)

// offerUpdates replaces a host's sources by a directory with a newer version of an installed package, and a newer QEMU.
const offerUpdates = `set -e; mkdir -p /srv/updates && cd /srv/updates
make() { mkdir -p d/DEBIAN && printf 'Package: %s\nVersion: %s\nArchitecture: %s\nMaintainer: nobody\nDescription: for a test\n' $1 $2 $3 >d/DEBIAN/control && dpkg-deb -b d $1.deb >/dev/null; }
make news 1 all && dpkg -i news.deb && make news 2 all && make qemu-system-x86 9:99 amd64
for p in news qemu-system-x86; do dpkg-deb -f $p.deb; echo "Filename: ./$p.deb"; echo "Size: $(stat -c %s $p.deb)"; echo "SHA256: $(sha256sum $p.deb | cut -d' ' -f1)"; echo; done >Packages
rm -f /etc/apt/sources.list.d/* && echo 'deb [trusted=yes] file:/srv/updates ./' >/etc/apt/sources.list`

// holdQEMU keeps the playbook from installing the empty QEMU package of offerUpdates. rollingUpdate updates a real one.
var holdQEMU = []string{"-e", "hamgr_update_qemu=false"}

// rollingReboot updates and reboots three hosts with two guests each. No client may lose its connection, and each guest
// has to return.
func rollingReboot(ctx context.Context, out, pack string) error {
	o, err := startHosts(ctx, testbed.Options{Hosts: 3, Empty: true, Out: out})
	if err != nil {
		return err
	}
	defer o.close()
	if err := o.setUpAnsible(ctx); err != nil {
		return err
	}
	a := o.ansible
	if err := a.inventory(o.Nodes(), pack); err != nil {
		return err
	}
	homes, err := o.sixGuests(ctx)
	if err != nil {
		return err
	}
	say("ansible-playbook hamgr.hamgr.reboot --check")
	if err := a.changesNothing(ctx, "reboot", "--check"); err != nil {
		return fmt.Errorf("--check: %w", err)
	}
	clients := o.startClients(ctx, len(homes))
	say("ansible-playbook hamgr.hamgr.reboot")
	_, err = a.play(ctx, "reboot", holdQEMU...)
	if err := errors.Join(err, stopClients(clients...)); err != nil {
		return err
	}
	return o.rebooted(ctx, homes)
}

// startClients starts a client for each of the first numbered guests.
func (o *operator) startClients(ctx context.Context, guests int) (clients []*testbed.Client) {
	for i := range guests {
		clients = append(clients, o.StartClientOf(ctx, fmt.Sprint("10.78.0.", 201+i), 100*time.Millisecond, uint64(i+1)))
	}
	return clients
}

// stopClients returns an error for each client that has lost a request or its connection.
func stopClients(clients ...*testbed.Client) (err error) {
	for i, c := range clients {
		r := c.Stop()
		say(fmt.Sprintf("the client of g%d: %d requests, %d lost", i+1, r.Requests, r.Lost+r.RolledBack))
		if r.TCPReset || r.Error != "" || r.Requests == 0 || r.Lost+r.RolledBack > 0 {
			err = errors.Join(err, fmt.Errorf("the client of g%d: %+v", i+1, r))
		}
	}
	return err
}

// sixGuests starts six guests, and protects them through the inventory. It returns their hosts.
func (o *operator) sixGuests(ctx context.Context) (homes map[string]string, err error) {
	say("six guests, and hamgr_guests in the inventory")
	homes = map[string]string{}
	for i := range 6 {
		g := numberedGuest(i)
		homes[g.Name] = o.Nodes()[i%3]
		if err := o.Start(ctx, homes[g.Name], g); err != nil {
			return nil, err
		}
	}
	const guests = `{"hamgr_guests": {"g1": {"after": ["g2"]}, "g2": {"prefer": "h2"}, "g3": null, "g4": {}, "g5": {"input": false}, "g6": {"max_pause": 20}}}`
	if _, err := o.ansible.play(ctx, "site", "-e", guests); err != nil {
		return nil, err
	}
	if err := o.ansible.changesNothing(ctx, "site", "-e", guests, "--tags", "guests"); err != nil {
		return nil, fmt.Errorf("the same guests again: %w", err)
	}
	return homes, o.runOnEach(ctx, offerUpdates+" && touch /run/before-reboot")
}

// rebooted checks that the hosts were updated and rebooted, and that each guest is back on its host. It then checks
// that a second run changes nothing, and that an unprotected guest stops the playbook.
func (o *operator) rebooted(ctx context.Context, homes map[string]string) error {
	s, err := o.Status(ctx, "h1")
	if err != nil {
		return fmt.Errorf("get the status: %w", err)
	}
	if len(s.Protections) != len(homes) {
		return fmt.Errorf("%d guests are protected, want %d", len(s.Protections), len(homes))
	}
	for _, p := range s.Protections {
		if p.Phase != core.Protected || p.Primary != homes[p.Domain] || p.HomeHost() != p.Primary {
			return fmt.Errorf("%s is %s on %s with the home %s, and ran on %s", p.Domain, p.Phase, p.Primary,
				p.HomeHost(), homes[p.Domain])
		}
	}
	if err := o.runOnEach(ctx, "test ! -e /run/before-reboot && dpkg-query -W news | grep -q '2$' && "+
		"! dpkg-query -W qemu-system-x86 | grep 9:99"); err != nil {
		return err
	}
	say("the same again, which finds nothing to do")
	if err := o.ansible.changesNothing(ctx, "reboot", holdQEMU...); err != nil {
		return fmt.Errorf("the second run: %w", err)
	}
	say("a guest without protection stops the playbook")
	if _, err := o.Hamgr(ctx, "h1", "unprotect", "g1"); err != nil {
		return err
	}
	return o.ansible.refuses(ctx, "reboot", []string{"a reboot would stop g1 on h1"}, "-e", "hamgr_reboot=always")
}

// changesNothing runs a playbook, and fails if any of its tasks reports a change.
func (a *ansible) changesNothing(ctx context.Context, book string, flags ...string) error {
	changed, err := a.play(ctx, book, flags...)
	if err != nil {
		return err
	}
	if changed > 0 {
		return fmt.Errorf("the playbook %s made %d changes, want none", book, changed)
	}
	return nil
}
