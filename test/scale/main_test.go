// Package scale tests scale groups with random commands and faults. Guests replace each other, share flows and fail,
// and hosts lose power, while clients send traffic through the guests. The managers are core.Apply and core.Decide in
// memory, the guests are routers from package router, and each host runs the real hamgr/scale/members.
//
// The tests are in replace_test.go and campaign_soak_test.go. They use a campaign (campaign_test.go), which applies
// commands and faults (happen_test.go) to a world of hosts, networks and guests (world_test.go).
package scale

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// variable is set in the child process that has its own network namespace.
const variable = "HAMGR_TEST_SCALE"

// TestMain runs the tests in a child process with its own network namespace, because the product's code may run on any
// thread.
func TestMain(m *testing.M) {
	if os.Getenv(variable) != "" || os.Getuid() != 0 {
		os.Exit(m.Run())
	}
	c := exec.Command(os.Args[0], os.Args[1:]...)
	c.Env = append(os.Environ(), variable+"=1")
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err := c.Run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
