package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/hamgr/hamgr/bufferqdisc/input"
	"github.com/hamgr/hamgr/test/testbed"
)

// ansible runs on this machine's files, in the client host's network.
type ansible struct {
	*testbed.Bed
	dir   string // has the key, the inventory and the collection
	hosts []string
	pack  string

	witness string // the package of the last host, if that is a witness
}

// setUpAnsible installs the collection as its README says, and lets it reach the hosts over ssh.
func (o *operator) setUpAnsible(ctx context.Context) error {
	a := &ansible{Bed: o.Bed, dir: filepath.Join(o.Out, "ansible")}
	o.ansible = a
	if err := errors.Join(os.RemoveAll(a.dir), os.MkdirAll(a.dir, 0o700)); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", a.dir + "/key"},
		{"ansible-galaxy", "collection", "install", "--offline", "-p", a.dir, "./ansible"},
	} {
		if text, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w: %s", args, err, text)
		}
	}
	return o.authorize(ctx, a.dir+"/key.pub")
}

// authorize lets the owner of a public key log in to all hosts.
func (o *operator) authorize(ctx context.Context, keyFile string) error {
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return err
	}
	return o.runOnEach(ctx, "mkdir -p -m 700 /root/.ssh && echo '"+strings.TrimSpace(string(key))+
		"' > /root/.ssh/authorized_keys && systemctl start ssh")
}

// inventory writes an inventory as an operator would. With a witness, it names no hosts, so they keep their own names.
func (a *ansible) inventory(hosts []string, pack string) error {
	a.hosts, a.pack = hosts, pack
	var entries []string
	for i, h := range hosts {
		switch ip := a.Host(h).IP; {
		case a.witness == "":
			entries = append(entries, h+": {ansible_host: "+ip+"}")
		case i < len(hosts)-1:
			entries = append(entries, ip+":")
		default:
			entries = append(entries, ip+": {hamgr_witness: true, hamgr_package: "+a.witness+"}")
		}
	}
	return a.write("hamgr", entries, pack)
}

// write writes the inventory. The settings are a string, as they would be in an .ini file. Without keepalives, ssh
// would wait for 15 minutes on a shared connection to a host that has lost power.
func (a *ansible) write(group string, entries []string, pack string) error {
	pack, err := filepath.Abs(pack)
	// The hosts use this machine's kernel, so ProbeESP answers for them too. The guests have no agent.
	text := fmt.Sprintf(`%s:
  hosts:
    %s
  vars:
    ansible_user: root
    ansible_ssh_private_key_file: %s/key
    ansible_ssh_common_args: -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o ServerAliveInterval=5 -o ServerAliveCountMax=6
    hamgr_package: %s
    hamgr_settings: '{"inspector_url": "http://10.77.0.100:12345", "encrypt_input": %v, "shared_storage": ["%s"], "accept": ["clock"]}'
`, group, strings.Join(entries, "\n    "), a.dir, pack, input.ProbeESP() == nil, testbed.SharedStorage)
	if err == nil {
		err = os.WriteFile(filepath.Join(a.dir, "hosts.yml"), []byte(text), 0o600)
	}
	return err
}

// refuses checks that a playbook fails with the given messages.
func (a *ansible) refuses(ctx context.Context, book string, why []string, flags ...string) error {
	_, err := a.play(ctx, book, flags...)
	if err == nil {
		return fmt.Errorf("%s %v: no error, and not %q", book, flags, why)
	}
	for _, w := range why {
		if !strings.Contains(err.Error(), w) {
			return fmt.Errorf("not %q, but %w", w, err)
		}
	}
	return nil
}

var changes = regexp.MustCompile(`changed=(\d+)`)

// play runs a playbook of the collection, and counts the tasks that have changed something.
func (a *ansible) play(ctx context.Context, book string, flags ...string) (changed int, err error) {
	args := append([]string{"--net=/proc/" + strconv.Itoa(a.Host("client").Pid()) + "/ns/net", "ansible-playbook", "-i", a.dir + "/hosts.yml", "hamgr.hamgr." + book}, flags...)
	cmd := exec.CommandContext(ctx, "nsenter", args...)
	cmd.Env = append(os.Environ(), "ANSIBLE_COLLECTIONS_PATH="+a.dir, "ANSIBLE_NOCOLOR=1", "ANSIBLE_PIPELINING=1", "ANSIBLE_LOCAL_TEMP="+a.dir+"/tmp", "LC_ALL=C.UTF-8")
	// All labs use the same addresses, so two runs at once must not share SSH connections.
	cmd.Env = append(cmd.Env, "ANSIBLE_SSH_CONTROL_PATH=%(directory)s/"+strconv.Itoa(os.Getpid())+"-%%h-%%p")
	text, err := cmd.CombinedOutput()
	log, lerr := os.OpenFile(filepath.Join(a.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if lerr == nil {
		fmt.Fprintf(log, "%v\n%s\n", args, text)
		log.Close()
	}
	if err != nil {
		return 0, fmt.Errorf("ansible-playbook %s %v: %w: %s", book, flags, err, tail(string(text), 3000))
	}
	for _, m := range changes.FindAllStringSubmatch(string(text), -1) {
		n, _ := strconv.Atoi(m[1])
		changed += n
	}
	return changed, nil
}

func tail(text string, most int) string { return text[max(0, len(text)-most):] }
