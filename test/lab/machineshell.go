package lab

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// enterMachine mounts the container's file system in the machine, and starts this program from it.
const enterMachine = "mkdir -p " + machineShare + "; mountpoint -q " + machineShare +
	" || mount -t 9p -o trans=virtio,version=9p2000.L,msize=524288,cache=mmap lab " + machineShare + " && " +
	"systemd-run -q --no-block --unit=lab -p KillMode=process -p StandardError=append:" + machineShare +
	"/var/log/lab/agent.log " +
	"bash -c 'exec -a " + machineInitName + " " + machineShare + kernelInitPath + "' && echo entered"

// orderMachine repeats a command in the machine's shell until its output contains want.
func orderMachine(line, want string) error {
	limit := time.Now().Add(machineBootLimit)
	for {
		output, err := tellMachine(line)
		if err == nil && strings.Contains(output, want) {
			return nil
		}
		if time.Now().After(limit) {
			return fmt.Errorf("run %q in the machine's shell: %s %w", line, output, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// tellMachine runs a command in the machine's shell once, and returns its output.
func tellMachine(line string) (string, error) {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(controlInside, machineShell), time.Second)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if _, err := fmt.Fprintln(conn, line); err != nil {
		return "", err
	}
	output, err := io.ReadAll(bufio.NewReader(conn))
	return string(output), err
}
