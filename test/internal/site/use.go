package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/internal/safetext"
	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/netspace"
)

// Client returns a client for a host that has a process of its own. Its requests are not counted.
func (s *Site) Client(host string) *client.Client {
	return client.NewSocketClient(s.socket(host, apiSocket))
}

// Hamgr runs a command on a host, and returns its standard output.
func (s *Site) Hamgr(ctx context.Context, host string, args ...string) ([]byte, error) {
	return s.run(ctx, host, "0", args...)
}

func (s *Site) run(ctx context.Context, host, niceness string, args ...string) ([]byte, error) {
	var out, errOut bytes.Buffer
	prefix := []string{"-n", niceness, s.program(), "--socket", s.socket(host, countedSocket)}
	c := exec.CommandContext(ctx, "nice", append(prefix, args...)...)
	c.Stdout, c.Stderr = &out, &errOut
	if err := netspace.In(s.namespace, c.Run); err != nil {
		lines := bytes.Split(bytes.TrimSpace(errOut.Bytes()), []byte("\n"))
		last := bytes.Join(lines[max(0, len(lines)-2):], []byte("; "))
		return out.Bytes(), fmt.Errorf("hamgr %s on %s: %w: %s", args[0], host, err, safetext.Line(string(last), safetext.MaxCause))
	}
	return out.Bytes(), nil
}

// HasStandIns reports whether some hosts have no process of their own.
func (s *Site) HasStandIns() bool { return len(s.processes) < s.Hosts }

func (s *Site) standIns() (hosts []string) {
	for i := len(s.processes); i < s.Hosts; i++ {
		hosts = append(hosts, Host(i))
	}
	return hosts
}

// NightlyBackup runs the command of hamgr-backup.service on all hosts at once, into one shared directory. It returns
// how many backups the commands have written of each guest.
func (s *Site) NightlyBackup(ctx context.Context) (written map[string]int, err error) {
	type outcome struct {
		Domain string
		Backup *struct{}
	}
	outcomes, failures := wait.All(slices.Collect(maps.Keys(s.processes)), func(host string) (list []outcome, err error) {
		text, err := s.run(ctx, host, "10", "backup", "--all", filepath.Join(s.root, "backups"),
			"--since", "last", "--once-per", "24h", "--overdue-after", "36h", "--output", "json")
		if err != nil {
			return nil, err
		}
		err = json.Unmarshal(text, &list)
		return list, err
	})

	written = map[string]int{}
	for _, list := range outcomes {
		for _, o := range list {
			if o.Backup != nil {
				written[o.Domain]++
			}
		}
	}
	return written, errors.Join(slices.Collect(maps.Values(failures))...)
}

// Roles names three of a site's hosts.
type Roles struct {
	Leader  string
	Manager string // another one
	Other   string // neither of these, and no manager unless the site has only three hosts
	Term    uint64 // changes with each election
}

// Roles asks the first host who leads.
func (s *Site) Roles(ctx context.Context) (Roles, error) {
	log, err := s.Client(Host(0)).LogStatus(ctx)
	if err != nil {
		return Roles{}, fmt.Errorf("find the leader: %w", err)
	}
	if log.Leader == "" {
		return Roles{}, errors.New("the cluster has no leader")
	}
	others := []string{Host(0), Host(1), Host(2), Host(3)}[:min(s.Hosts, managers+1)]
	others = slices.DeleteFunc(others, func(host string) bool { return host == log.Leader })
	return Roles{Leader: log.Leader, Manager: others[0], Other: others[len(others)-1], Term: log.LastTerm}, nil
}
