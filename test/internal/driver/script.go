package driver

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// Run runs a shell script on a host, and returns its standard output and standard error together. The script receives
// args as $1, $2 and so on. An error names the host and the script, and includes the output.
func (d *Driver) Run(ctx context.Context, host, script string, args ...string) (string, error) {
	command := []string{"sh", "-c", script}
	if len(args) > 0 {
		command = append(command, "sh") // $0
		command = append(command, args...)
	}
	return d.lab.Host(host).Exec(ctx, command...)
}

// Output runs a shell script on a host until its first failed command, and returns only its standard output. Its only
// time limit is that of ctx.
func (d *Driver) Output(ctx context.Context, host, script string) (string, error) {
	cmd := d.lab.Host(host).Command(ctx, "sh", "-ec", script)
	cmd.WaitDelay = time.Second // A background process may keep the output open.
	return standardOutput(cmd, host+": "+script)
}

// Feed passes a script to a host's shell on standard input, and returns only its standard output. The script does not
// appear in the list of processes, so a "pkill -f" in it cannot match its own shell.
func (d *Driver) Feed(ctx context.Context, host, script string) (string, error) {
	cmd := d.lab.Host(host).Command(ctx, "sh", "-s")
	cmd.Stdin = strings.NewReader(script)
	return standardOutput(cmd, host)
}

// standardOutput runs a command, and returns its standard output even if it fails. An error begins with name, and
// includes both outputs.
func standardOutput(cmd *exec.Cmd, name string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s: %w: %s%s", name, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}
