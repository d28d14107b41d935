//go:build soak

package testbed

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/test/guest/image"
	"github.com/hamgr/hamgr/test/lab"
)

// recipeScripts returns the shell blocks in a section of docs/recipes.md. Each stops at its first failed command.
func recipeScripts(t *testing.T, heading string, want int) (scripts []string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/recipes.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		scripts = append(scripts, "set -e\n"+block[1])
	}
	if len(scripts) != want {
		t.Fatalf("got %d shell blocks in %q, want %d", len(scripts), heading, want)
	}
	return scripts
}

// installByHand replaces the package on an empty host. It receives the systemd unit as $1.
const installByHand = `set -e
ln -s /opt/hamgr/bin/hamgr /usr/bin/hamgr
install -d -m 711 /var/lib/hamgr
mkdir -p /etc/hamgr /etc/systemd/system/hamgr.service.d
echo "$1" > /etc/systemd/system/hamgr.service
printf '[Service]\nStandardOutput=append:/var/log/lab/hamgr.log\n' > /etc/systemd/system/hamgr.service.d/log.conf
systemctl daemon-reload
cat > /etc/hamgr/hamgr.yaml <<END
encrypt_input: false
` + AcceptRisks + slowHosts + "END"

var joinCommand = regexp.MustCompile(`hamgr join \S+`)

// TestRecipeAddsAHost runs the commands of "Add a host". Two guests move to the new host, and keep their options. A third
// stays where it is, and a client keeps its connection.
func TestRecipeAddsAHost(t *testing.T) {
	scripts := recipeScripts(t, "Add a host", 3)
	createToken, checkHost, spread := scripts[0], scripts[1], scripts[2]
	ctx := t.Context()
	b, err := Up(ctx, Options{
		Hosts: 4, Kind: lab.Stock, Empty: true, Out: t.TempDir(), Progress: testLog{t}, RestoreGuests: true,
	})
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			showLogs(t, b)
		}
		b.Down()
	})
	unit, err := packaged(ctx, "hamgr.service")
	must(t, err)
	for _, host := range b.hosts {
		_, err := b.Run(ctx, host, installByHand, unit)
		must(t, err)
	}
	join := joinCommand.FindString(saidOn(t, b, "h1", "hamgr cluster init --addr "+b.Host("h1").IP))
	onHost(t, b, "h2", join)
	onHost(t, b, "h3", join)
	must(t, b.WaitNodes(ctx, 3))

	must(t, b.StartGuest(ctx, "h1", 128))
	for i, name := range []string{"db1", "mail1"} {
		must(t, b.Start(ctx, "h1", image.Guest{
			Name: name, Bare: true, MemoryMiB: image.EchoMiB,
			MAC: fmt.Sprintf("52:54:00:78:01:%02x", i), Disks: []image.Disk{{SizeMiB: 16, Idle: true}},
		}))
		tell(t, b, "h1", "protect", name, "--mode", "restart")
	}
	c := protect(t, b)

	t.Log(saidOn(t, b, "h4", joinCommand.FindString(saidOn(t, b, "h1", createToken))))
	t.Log(saidOn(t, b, "h4", checkHost))
	t.Log(saidOn(t, b, "h4", strings.ReplaceAll(spread, "web1", "g1")))

	await(t, b, "g1 and db1 on h4, and mail1 on h1", func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
		g1, _ := s.Guest("g1")
		db1, _ := s.Guest("db1")
		mail1, _ := s.Guest("mail1")
		return g1.Primary == "h4" && db1.Primary == "h4" && db1.Mode == core.ModeRestart && mail1.Primary == "h1"
	})
	waitAnswers(t, c, 20)
	verdict(t, c)
}

// TestRecipeRestoresOneFile runs the commands of "Restore one file from a backup" on an incremental backup. Its file
// system is marked for recovery, like that of a running guest, so that mounting it causes writes. Neither the backups nor
// the host's mounts may change.
func TestRecipeRestoresOneFile(t *testing.T) {
	scripts := recipeScripts(t, "Restore one file from a backup", 2)
	b := own(t, Options{Hosts: 2, Kind: lab.Stock, Guestfs: true, Config: slowHosts}, 2)
	const disk = "/var/lib/libvirt/images/web1.raw"
	must(t, b.Start(t.Context(), "h1", image.Guest{
		Name: "web1", Bare: true, MemoryMiB: image.EchoMiB, MAC: "52:54:00:78:01:01",
		Disks: []image.Disk{{File: disk, SizeMiB: 32, Idle: true}},
	}))
	onHost(t, b, "h1", `set -e; virsh destroy web1
mkdir -p /tmp/root/bin /tmp/root/etc/nginx
cd /tmp/root/etc; echo '/dev/vda / ext4 defaults 0 1' > fstab; echo first > nginx/nginx.conf
mkfs.ext4 -q -F -d /tmp/root `+disk+`
virsh start web1
hamgr protect web1 --mode restart`)
	order(t, b, "h2", "backup", "web1", "/srv/backups")
	onHost(t, b, "h1", `set -e; hamgr unprotect web1; virsh destroy web1; echo second > /tmp/new
printf 'cd /etc/nginx\nrm nginx.conf\nwrite /tmp/new nginx.conf\nfeature needs_recovery\n' | debugfs -w -f - `+disk+`
virsh start web1
hamgr protect web1 --mode restart`)
	order(t, b, "h2", "backup", "web1", "/srv/backups", "--since", "last")

	t.Log(saidOn(t, b, "h2", scripts[0]))
	newest := lastLine(saidOn(t, b, "h2", "ls -d /srv/backups/web1-*Z"))
	wantText(t, "the newest image", saidOn(t, b, "h2", "qemu-img info "+newest+"/vda.qcow2"), "backing file:")
	const traces = `find /srv/backups -type f -printf '%p %s %u %m %T@ %C@\n' | sort; cat /proc/mounts`
	before := saidOn(t, b, "h2", traces)
	t.Log(saidOn(t, b, "h2", regexp.MustCompile(`/srv/backups/web1-\w+`).ReplaceAllString(scripts[1], newest)))

	if got := saidOn(t, b, "h2", "cat /root/nginx.conf"); got != "second\n" {
		t.Errorf("got %q in the restored file, want the second version", got)
	}
	list := "LIBGUESTFS_BACKEND=direct virt-ls --format=qcow2 -a " + newest + "/vda.qcow2 /etc/nginx"
	wantText(t, "virt-ls", saidOn(t, b, "h2", list), "nginx.conf")
	if after := saidOn(t, b, "h2", traces); after != before {
		t.Errorf("got the backups and mounts\n%s\nwant\n%s", after, before)
	}
}

// TestRecipesChangeAGuest runs the commands of "Add a network card", "Clone a guest" and "Move a guest for good". The
// guest is away from its image for the first two.
func TestRecipesChangeAGuest(t *testing.T) {
	card, clone := recipeScripts(t, "Add a network card", 1), recipeScripts(t, "Clone a guest", 2)
	move := recipeScripts(t, "Move a guest for good", 1)
	b := own(t, Options{Hosts: 3, Kind: lab.Stock, Config: slowHosts}, 3)
	const disk = "/var/lib/libvirt/images/web1.qcow2"
	must(t, b.Start(t.Context(), "h1", image.Guest{
		Name: "web1", Bare: true, MemoryMiB: image.EchoMiB, MAC: "52:54:00:78:01:01",
		Disks: []image.Disk{{File: disk, Format: "qcow2", SizeMiB: 16, Idle: true}},
	}))
	wantProtected := func(guest, host string) {
		t.Helper()
		await(t, b, guest+" protected on "+host, func(s apiv1.Status, _ *apiv1.ProtectionStatus) bool {
			p, _ := s.Guest(guest)
			return p.Phase == core.Protected && p.Primary == host && !p.Moving
		})
	}
	wantCards := func(guest, host string, cards int) {
		t.Helper()
		wantProtected(guest, host)
		onHost(t, b, host, fmt.Sprintf(`set -e; for flag in "" --inactive; do
[ $(virsh domiflist %s $flag | grep -c br0) = %d ]; done`, guest, cards))
	}
	tell(t, b, "h1", "protect", "web1")
	tell(t, b, "h1", "move", "web1", "h2")
	wantProtected("web1", "h2")

	t.Log(saidOn(t, b, "h2", strings.ReplaceAll(card[0], "br1", "br0")))
	wantCards("web1", "h2", 2)

	// The test guest's definition names files of the host, which a restore asks about.
	t.Log(saidOn(t, b, "h1", strings.ReplaceAll(clone[0], "--name web2", "--name web2 --yes")))
	onHost(t, b, "h1", "virsh destroy web2")
	t.Log(saidOn(t, b, "h1", clone[1]))
	wantCards("web2", "h1", 1)

	t.Log(saidOn(t, b, "h1", move[0]))
	wantCards("web1", "h3", 2)
	onHost(t, b, "h3", "virsh domblklist web1 | grep -F "+disk+" && [ $(head -c3 "+disk+") = QFI ]")
	awaitOn(t, b, "h2", "hamgr disks | grep -E '^web1 +h1 +set-aside .* yes '")
	tell(t, b, "h2", "balance", "--yes")
	wantProtected("web1", "h3")
	onHost(t, b, "h2", "hamgr disks --usage | grep -E '^h3 +web1 +image +[0-9]+ MiB +"+disk+"'")
}
