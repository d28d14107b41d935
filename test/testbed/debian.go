package testbed

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/internal/driver"
	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/lab"
)

// virtInstall makes a guest as an administrator does, with all defaults but the network.
const virtInstall = "virt-install --osinfo debian13 --import --disk " + debianImage + ",size=3 --network bridge=br0 --noautoconsole --name debian"

const (
	debianImage = "/var/lib/libvirt/images/debian.qcow2"
	// installDebian lets virt-install create its default image, and then fills that in place of an installer.
	installDebian = virtInstall + " --noreboot && qemu-img convert -n --target-is-zero -O qcow2 " + lab.DebianDisk + " " +
		debianImage + " && virsh -q start debian"
)

// Tune contains commands for StartDebian that shorten the guest's pauses. They run early in its boot.
var Tune = []string{"hamgr tune debian --yes", "virsh destroy debian", "virsh start debian"}

// ProtectDebian calls StartDebian, and protects the guest.
func (b *Bed) ProtectDebian(ctx context.Context, say func(what string), first ...string) error {
	if err := b.StartDebian(ctx, say, first...); err != nil {
		return err
	}
	say("it has booted; hamgr protect debian")
	text, err := b.Protect(ctx, "h1", "debian")
	if err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return nil
}

// StartDebian creates a Debian guest on h1, runs the commands, and waits until the guest has booted. Under emulation
// that takes minutes.
func (b *Bed) StartDebian(ctx context.Context, say func(what string), first ...string) error {
	if err := b.WaitCluster(ctx); err != nil {
		return err
	}
	say(virtInstall)
	if _, err := b.Run(ctx, "h1", installDebian); err != nil {
		return err
	}
	for _, command := range first {
		text, err := b.Run(ctx, "h1", command)
		say(command + "\n" + strings.TrimSpace(text))
		if err != nil {
			return err
		}
	}
	return b.waitSSH(ctx, "pg_isready -q")
}

// waitSSH waits until a script succeeds in the Debian guest. Under emulation, a protected guest boots several times
// more slowly than an unprotected one.
func (b *Bed) waitSSH(ctx context.Context, script string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Minute)
	defer cancel()
	for {
		out, err := b.InDebian(ctx, script)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the Debian guest does not boot: %s %w", out, err)
		case <-time.After(time.Second):
		}
	}
}

// rebootDebian has the guest reboot, and waits until it has booted.
func (b *Bed) rebootDebian(ctx context.Context) error {
	if _, err := b.InDebian(ctx, "touch /run/before && (sleep 1; systemctl reboot) >/dev/null 2>&1 &"); err != nil {
		return err
	}
	return b.waitSSH(ctx, "test ! -e /run/before && pg_isready -q")
}

// ssh is how one logs in to the Debian guest. The client never asks whether the guest is there.
// On a busy machine, an emulated guest can take long to greet.
var ssh = []string{"ssh", "-i", lab.DebianKey, "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "LogLevel=ERROR", "-o", "ConnectTimeout=120", "root@" + lab.DebianIP}

// InDebian runs a script in the Debian guest.
func (b *Bed) InDebian(ctx context.Context, script string) (string, error) {
	return b.Host("client").Exec(ctx, append(ssh, script)...)
}

// CopyToDebian returns a command for the client host that copies a program into the Debian guest.
func (b *Bed) CopyToDebian(from, to string) string {
	return fmt.Sprintf("%s 'cat > %s && chmod +x %[2]s' < %s", strings.Join(ssh, " "), to, from)
}

// dialogue is a program on the client host that answers each line with one.
type dialogue struct {
	cmd  *exec.Cmd
	in   io.WriteCloser
	out  *bufio.Scanner
	errs *strings.Builder
}

func (b *Bed) talk(ctx context.Context, args ...string) (*dialogue, error) {
	d := &dialogue{cmd: b.Host("client").Command(ctx, args...), errs: &strings.Builder{}}
	in, err := d.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := d.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	d.in, d.out, d.cmd.Stderr = in, bufio.NewScanner(out), d.errs
	return d, d.cmd.Start()
}

// answerMost is how long an answer may take: TCP sends again after a failover, at ever longer intervals.
const answerMost = 3 * time.Minute

// ask sends a line and waits for the next one.
func (d *dialogue) ask(line string) (string, error) {
	limit := time.AfterFunc(answerMost, func() { d.cmd.Process.Kill() })
	defer limit.Stop()
	if _, err := fmt.Fprintln(d.in, line); err != nil {
		return "", errors.Join(err, d.over())
	}
	if !d.out.Scan() {
		return "", d.over()
	}
	return d.out.Text(), nil
}

// over says why the program has ended.
func (d *dialogue) over() error {
	err := d.cmd.Wait()
	return fmt.Errorf("%s has ended: %v %s", d.cmd.Args[1:], err, d.errs)
}

// same asks something that is to come back.
func (d *dialogue) same(what string) error {
	got, err := d.ask(what)
	if err == nil && got != what {
		err = fmt.Errorf("%q was answered with %q", what, got)
	}
	return err
}

// close ends the program.
func (d *dialogue) close() error { return errors.Join(d.in.Close(), d.cmd.Wait()) }

// login opens an SSH session that answers what it is asked.
func (b *Bed) login(ctx context.Context) (*dialogue, error) {
	return b.talk(ctx, append(ssh, "cat")...)
}

// rows are what a client adds to the guest's database, one by one over one connection.
type rows struct {
	mu    sync.Mutex    // guards what follows
	safe  int           // the database has said so of rows 1 to safe
	slow  time.Duration // the longest that one took
	err   error
	ended chan struct{}
	stop  context.CancelFunc
}

const psql = "psql -h " + lab.DebianIP + " -U postgres -qAt -v ON_ERROR_STOP=1"

// database connects a client to the guest's database, and returns the number of rows.
func (b *Bed) database(ctx context.Context) (client *dialogue, rows int, err error) {
	text, err := b.Run(ctx, "client", psql+` -c "create table if not exists record (n int primary key, at timestamptz default now())" -c "select count(*) from record" 2>&1`)
	if err != nil {
		return nil, 0, err
	}
	if _, err := fmt.Sscan(lastLine(text), &rows); err != nil {
		return nil, 0, fmt.Errorf("%w: %s", err, text)
	}
	client, err = b.talk(ctx, "sh", "-c", "exec stdbuf -oL "+psql)
	return client, rows, err
}

// addRow returns when the database has acknowledged the commit of row n.
func (d *dialogue) addRow(n int) error {
	answer, err := d.ask(fmt.Sprintf("insert into record values (%d) returning n;", n))
	if err == nil && answer != fmt.Sprint(n) {
		err = fmt.Errorf("record %d: the database says %q", n, answer)
	}
	return err
}

// addRows goes on with the rows that are there.
func (b *Bed) addRows(ctx context.Context) (*rows, error) {
	r := &rows{ended: make(chan struct{})}
	ctx, r.stop = context.WithCancel(ctx)
	client, there, err := b.database(ctx)
	if err != nil {
		r.stop()
		return nil, err
	}
	r.safe = there
	go r.run(ctx, client)
	return r, nil
}

func (r *rows) run(ctx context.Context, client *dialogue) {
	defer close(r.ended)
	for n := r.safeNow() + 1; ; n++ {
		asked := time.Now()
		err := client.addRow(n)
		r.mu.Lock()
		if ctx.Err() == nil {
			r.err = err
		}
		if err == nil {
			r.safe, r.slow = n, max(r.slow, time.Since(asked))
		}
		r.mu.Unlock()
		if err != nil {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// safeNow is how many rows the database has acknowledged.
func (r *rows) safeNow() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.safe
}

// more waits for more rows.
func (r *rows) more(ctx context.Context, n int) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	for want := r.safeNow() + n; r.safeNow() < want; {
		select {
		case <-r.ended:
			return r.err
		case <-ctx.Done():
			return fmt.Errorf("the database has %d rows, and %d were expected by now", r.safeNow(), want)
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

// end returns the longest time that a row took.
func (r *rows) end() (time.Duration, error) {
	r.stop()
	<-r.ended
	return r.slow, r.err
}

// FillDatabase creates the tables for Pgbench. With a scale below the number of clients, the clients would wait for
// each other.
func (b *Bed) FillDatabase(ctx context.Context) error {
	if text, err := b.InDebian(ctx, "su postgres -c 'createdb bench && /usr/lib/postgresql/*/bin/pgbench -i -q -s 8 bench'"); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	return nil
}

// Pgbench returns a command for the client host that runs pgbench with the given number of clients and seconds.
func Pgbench(clients, seconds int) string {
	runnotes.Addf("load: pgbench with %d clients", clients)
	return fmt.Sprintf("/opt/debian/pgbench -n -h %s -U postgres -c %d -T %d bench 2>&1", lab.DebianIP, clients, seconds)
}

// checkDatabase compares the database with what a client was told, and has PostgreSQL check its files.
func (b *Bed) checkDatabase(ctx context.Context, records int) error {
	out, err := b.InDebian(ctx, `su postgres -c "psql -qAtc 'select count(*) >= `+fmt.Sprint(records)+` and count(*) = max(n) from record'"`)
	if err != nil {
		return fmt.Errorf("count the rows: %w", err)
	}
	if strings.TrimSpace(out) != "t" {
		return fmt.Errorf("the client knows of %d rows, and not all are there: %s", records, out)
	}
	return b.checkDatabaseFiles(ctx)
}

// checkDatabaseFiles has PostgreSQL check all indexes and, while it does not run, the checksum of each page.
func (b *Bed) checkDatabaseFiles(ctx context.Context) error {
	_, err := b.InDebian(ctx, `su postgres -c "/usr/lib/postgresql/*/bin/pg_amcheck --all --install-missing --heapallindexed" && systemctl stop 'postgresql*' &&
su postgres -c "/usr/lib/postgresql/*/bin/pg_checksums --check -D /var/lib/postgresql/*/main" && systemctl start postgresql`)
	if err != nil {
		return fmt.Errorf("PostgreSQL does not find its files in order: %w", err)
	}
	return nil
}

// OutliveHost takes the power of the Debian guest's host while somebody is logged in and a client adds to the
// database, and checks that both go on and that nothing is lost. The host gets its power back once the guest is
// protected without it.
func (b *Bed) OutliveHost(ctx context.Context, say func(what string)) error {
	session, err := b.login(ctx)
	if err != nil {
		return err
	}
	records, err := b.addRows(ctx)
	if err != nil {
		return err
	}
	say("an SSH session is open, and a client adds rows to the guest's database")
	if err := errors.Join(session.same("is it you?"), records.more(ctx, 50)); err != nil {
		return err
	}
	before, err := b.debianProtected(ctx, "")
	if err != nil {
		return err
	}
	lost := before.Primary
	say(fmt.Sprintf("%s loses power after %d rows", lost, records.safeNow()))
	if _, err := b.Host(lost).PowerOff(); err != nil {
		return err
	}
	if err := errors.Join(session.same("is it still you?"), records.more(ctx, 50)); err != nil {
		return err
	}
	slow, err := records.end()
	if err != nil {
		return err
	}
	say(fmt.Sprintf("the session and the client go on; the longest wait for a row was %.1f s", slow.Seconds()))
	if err := b.checkDatabase(ctx, records.safeNow()); err != nil {
		return err
	}
	say(fmt.Sprintf("all %d rows are there, and PostgreSQL finds no damage", records.safeNow()))
	after, err := b.debianProtected(ctx, lost)
	if err != nil {
		return err
	}
	say(fmt.Sprintf("protected again: %s -> %s", after.Primary, after.Backup))
	return errors.Join(session.same("and now?"), session.close(), b.Host(lost).Start())
}

// debianProtected waits until the Debian guest is protected, and runs on another host than one that is off: its 2 GiB
// of memory and its disk are copied first.
func (b *Bed) debianProtected(ctx context.Context, off string) (apiv1.ProtectionStatus, error) {
	ask := b.hosts[slices.IndexFunc(b.hosts, func(h string) bool { return h != off })]
	return b.AwaitProtected(ctx, ask, 10*time.Minute, driver.NotOn(off))
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}
