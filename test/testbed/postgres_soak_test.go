//go:build soak

package testbed

import (
	"context"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/lab"
)

// powerOffs is how often the guest's host loses power in TestPostgresRestarted.
const powerOffs = 3

// TestPostgresRestarted protects an ordinary guest with PostgreSQL in restart mode, and cuts its host's power right
// after a commit was acknowledged. The guest must boot on its backup host with all acknowledged transactions and
// undamaged files. In every second round, other clients change the database meanwhile. The remaining rounds have no
// later writes that could hide the loss of the last transaction.
func TestPostgresRestarted(t *testing.T) {
	ctx := t.Context()
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Debian: true, Config: slowHosts}, 3)
	began := time.Now()
	step := func(format string, args ...any) {
		t.Logf("[%4.0f s] %s", time.Since(began).Seconds(), fmt.Sprintf(format, args...))
	}
	must(t, b.StartDebian(ctx, func(what string) { step("%s", what) }))
	must(t, b.FillDatabase(ctx))
	step("it has booted")
	tell(t, b, "h1", "protect", "debian", "--mode", "restart")
	random := seeded(t)
	for i := range powerOffs {
		p, err := b.debianProtected(ctx, "")
		must(t, err)
		step("protected: %s -> %s", p.Primary, p.Backup)
		told, err := b.commitAndPowerOff(ctx, p.Primary, 20+random.IntN(100), i%2 == 1)
		must(t, err)
		step("%s has lost its power after %d transactions", p.Primary, told)
		must(t, b.waitSSH(ctx, "pg_isready -q"))
		step("the guest has booted again")
		must(t, b.checkDatabase(ctx, told))
		step("all %d transactions are there, and PostgreSQL finds no damage", told)
		must(t, b.Host(p.Primary).Start())
	}
}

// commitAndPowerOff commits transactions one at a time, and cuts the host's power when the last one is acknowledged. It
// returns the number of acknowledged transactions. If busy is set, other clients change the database too.
func (b *Bed) commitAndPowerOff(ctx context.Context, host string, transactions int, busy bool) (told int, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var clients []*exec.Cmd
	defer func() {
		cancel() // The other clients would wait for a long time on their dead connections.
		for _, c := range clients {
			c.Wait()
		}
	}()
	client, told, err := b.database(ctx)
	if err != nil {
		return 0, err
	}
	clients = append(clients, client.cmd)
	if busy {
		others := b.Host("client").Command(ctx, "sh", "-c", "exec "+Pgbench(4, 60))
		if err := others.Start(); err != nil {
			return 0, err
		}
		clients = append(clients, others)
		const writing = "timeout 60 sh -c 'until " + psql + ` -c "select 1 from pgbench_history limit 1" bench | grep -q 1; do sleep 0.1; done'`
		if _, err := b.Run(ctx, "client", writing); err != nil {
			return 0, fmt.Errorf("pgbench does not write: %w", err)
		}
	}
	for range transactions {
		if err := client.addRow(told + 1); err != nil {
			return told, err
		}
		told++
	}
	_, err = b.Host(host).PowerOff()
	return told, err
}
