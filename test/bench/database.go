package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

// database is the Debian guest with the tables of createDatabase.
type database struct {
	*run
	*testbed.Bed
	acknowledged int // transactions so far
}

func (d *database) prepare(ctx context.Context) error {
	if err := d.startTunedDebian(ctx, d.Bed); err != nil {
		return err
	}
	if _, err := d.Run(ctx, "client", createDatabase); err != nil {
		return err
	}
	if _, err := d.psql(ctx, databaseDefaults); err != nil {
		return err
	}
	_, err := d.pgbench(ctx, 10*time.Second) // The emulator translates code on its first use.
	return err
}

func (d *database) psql(ctx context.Context, arguments string) (string, error) {
	return d.Run(ctx, "client", "psql -qAt -v ON_ERROR_STOP=1 -U postgres -h "+lab.DebianIP+" "+arguments)
}

// checkJournal verifies that the database has each acknowledged transaction.
func (d *database) checkJournal(ctx context.Context) error {
	text, err := d.psql(ctx, "-c 'select count(*) from journal'")
	if err != nil {
		return err
	}
	rows, err := strconv.Atoi(strings.TrimSpace(text))
	if err != nil {
		return err
	}
	return d.Add(Figure{
		Name: "lost_transactions", Value: float64(d.acknowledged - rows), Target: AtMost(0), Samples: d.acknowledged,
		How: "transactions that pgbench has logged, minus the rows that they have left",
	})
}

// createDatabase runs on the client host. Its tables and its transaction follow those of pgbench at scale 8, but with
// only 20,000 accounts, which an emulated guest creates in seconds.
const createDatabase = `set -e
psql -q -v ON_ERROR_STOP=1 -h ` + lab.DebianIP + ` -U postgres <<'END'
alter system set autovacuum = off;
alter system set checkpoint_timeout = '1h';
select pg_reload_conf();
create table account (id int primary key, sum int, pad char(84));
create table teller (id int primary key, sum int);
create table branch (id int primary key, sum int);
create table journal (account int, amount int, at timestamp);
insert into account select generate_series(1, 20000), 0, '';
insert into teller select generate_series(1, 80), 0;
insert into branch select generate_series(1, 8), 0;
vacuum analyze account, teller, branch;
checkpoint;
END
cat > /tmp/transfer.sql <<'END'
\set a random(1, 20000)
\set t random(1, 80)
\set b random(1, 8)
begin;
update account set sum = sum + :t where id = :a;
select sum from account where id = :a;
update teller set sum = sum + :t where id = :t;
update branch set sum = sum + :t where id = :b;
insert into journal values (:a, :t, now());
commit;
END`

// databaseDefaults turns PostgreSQL's own checkpoints and its autovacuum on again.
const databaseDefaults = `-c 'alter system reset autovacuum' -c 'alter system reset checkpoint_timeout' ` +
	`-c 'select pg_reload_conf()'`
