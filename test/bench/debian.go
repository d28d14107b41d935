package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/hamgr/hamgr/test/bench/internal/load"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/netspace"
	"github.com/hamgr/hamgr/test/testbed"
)

// debianBooted polls the database, which slows the boot less than SSH logins do.
const debianBooted = "until pg_isready -q -t 30 -U postgres -h " + lab.DebianIP + "; do sleep 2; done"

// startWorkload starts test/bench/workload in the Debian guest, and returns a client for it on the client host.
func startWorkload(ctx context.Context, bed *testbed.Bed, each time.Duration) (load.Client, error) {
	host := bed.Host("client")
	// A guest that is still booting on a busy machine may be too slow for an SSH login.
	install := "for try in 1 2 3 4 5; do " + bed.CopyToDebian("/opt/hamgr/bin/workload", "/root/workload") + " && exit; done"
	if _, err := host.Exec(ctx, "sh", "-c", install); err != nil {
		return load.Client{}, err
	}
	_, err := bed.InDebian(ctx, fmt.Sprintf("systemctl start nginx && systemd-run /root/workload && "+
		"timeout 60 sh -c 'until ss -ltn | grep -q :%s; do sleep 0.5; done'", load.Port))
	return load.Client{Duration: each, Dial: func(ctx context.Context, port string) (net.Conn, error) {
		return netspace.Dial(ctx, host.Pid(), "tcp", net.JoinHostPort(lab.DebianIP, port))
	}}, err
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
