package squash

import (
	"errors"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/asuser"
	"github.com/hamgr/hamgr/test/check"
)

const (
	depthVariable    = "HAMGR_TEST_DEPTH"    // grows with each process that runs these tests
	scenarioVariable = "HAMGR_TEST_SCENARIO" // see TestResultOfTheChildIsThatOfTheTest
)

// TestMain keeps a fault in Run from starting processes without end.
func TestMain(m *testing.M) {
	depth := os.Getenv(depthVariable) + "+"
	if len(depth) > 3 {
		log.Fatal("the test repeats itself endlessly")
	}
	os.Setenv(depthVariable, depth)
	m.Run()
}

func TestRootHasNoRightsOnTheFilesOfQEMU(t *testing.T) {
	Run(t, func(share string) {
		path := File(t, share+"/vda.raw", []byte("data"))
		data, err := asuser.Get(QEMU, func() ([]byte, error) { return os.ReadFile(path) })
		if string(data) != "data" {
			t.Errorf("got %q and %v as QEMU, want the data", data, err)
		}

		_, readErr := os.ReadFile(path)
		for name, err := range map[string]error{
			"read": readErr, "write": os.WriteFile(path, nil, 0), "chmod": os.Chmod(path, 0o666), "chown": os.Chown(path, 0, 0),
		} {
			if !errors.Is(err, fs.ErrPermission) {
				t.Errorf("%s: got %v as root, want %v", name, err, fs.ErrPermission)
			}
		}
	})
}

func TestDirectoryHasItsModeDespiteTheUmask(t *testing.T) {
	defer unix.Umask(unix.Umask(0o077))
	Run(t, func(share string) {
		dir := Directory(t, share+"/vms", 0o775)
		info, err := os.Stat(dir)
		check.Must(t, err)
		if got, want := info.Mode(), fs.ModeDir|0o775; got != want {
			t.Errorf("got the mode %v, want %v", got, want)
		}
		if got := asuser.OwnerOf(dir); got != QEMU {
			t.Errorf("got the owner %v, want %v", got, QEMU)
		}
	})
}

func TestNoOtherTestGetsTheThreadWithoutCapabilities(t *testing.T) {
	isChild := false
	Run(t, func(string) { isChild = true })
	if header, _, _ := strings.Cut(string(debug.Stack()), "\n"); !isChild && !strings.Contains(header, "locked to thread") {
		t.Errorf("got %q, want a goroutine that keeps its thread", header)
	}
}

// Each scenario runs in a process of its own, in which this test calls Run.
func TestResultOfTheChildIsThatOfTheTest(t *testing.T) {
	scenarios := map[string]struct {
		test     func(share string)
		user     asuser.User
		result   string
		mentions string
	}{
		"success":      {test: func(string) { t.Log("fine") }, result: "PASS"},
		"without root": {test: func(string) {}, user: QEMU, result: "SKIP"},
		"skip":         {test: func(string) { t.Skip("no reason") }, result: "FAIL", mentions: "no reason"},
		"failure after a subtest has passed": {
			test:   func(string) { t.Run("first", func(*testing.T) {}); t.Error("second") },
			result: "FAIL", mentions: "second",
		},
		"directory that exists": {
			test: func(share string) { Directory(t, share, 0o700) }, result: "FAIL", mentions: "file exists",
		},
		"file without a directory": {
			test: func(share string) { File(t, share+"/missing/a", nil) }, result: "FAIL", mentions: "no such file",
		},
	}
	if name := os.Getenv(scenarioVariable); name != "" {
		Run(t, scenarios[name].test)
		return
	}

	check.NeedRoot(t)
	for name, c := range scenarios {
		child := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), scenarioVariable+"="+name)
		child.SysProcAttr = &syscall.SysProcAttr{Credential: c.user.Credential()}
		output, err := child.CombinedOutput()

		if want := "\n--- " + c.result + ": " + t.Name(); !strings.Contains(string(output), want) {
			t.Errorf("%s: got %v and %q, want the result %s", name, err, output, c.result)
		}
		if !strings.Contains(string(output), c.mentions) {
			t.Errorf("%s: got %q, want it to mention %q", name, output, c.mentions)
		}
		if strings.Contains(string(output), "squash.go:") {
			t.Errorf("%s: got %q, want only lines of the test", name, output)
		}
	}
}
