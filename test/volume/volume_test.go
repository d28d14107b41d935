package volume

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hamgr/hamgr/test/check"
)

var content = bytes.Repeat([]byte("data"), 1<<18)

func write(t *testing.T, path string) *os.File {
	t.Helper()
	f, err := os.Create(path)
	check.Must(t, err)
	t.Cleanup(func() { f.Close() })
	_, err = f.Write(content)
	check.Must(t, err)
	return f
}

func intact(path string) bool {
	data, err := os.ReadFile(path)
	return err == nil && bytes.Equal(data, content)
}

func TestPowerCutDiscardsOnlyUnsyncedData(t *testing.T) {
	v := ForTest(t, MinSize)
	synced := write(t, v.Dir()+"/synced")
	check.Must(t, synced.Sync())
	unsynced := write(t, v.Dir()+"/unsynced")
	check.Must(t, v.CutPower())
	synced.Close()
	unsynced.Close()
	check.Must(t, v.PowerOn())
	if !intact(synced.Name()) || intact(unsynced.Name()) {
		t.Errorf("got synced intact %v and unsynced intact %v, want true and false",
			intact(synced.Name()), intact(unsynced.Name()))
	}
}

func TestWriteBackFails(t *testing.T) {
	for name, fault := range map[string]func(*Volume) error{"EIO": (*Volume).FailIO, "thin": (*Volume).FillPool} {
		t.Run(name, func(t *testing.T) {
			v := ForTest(t, MinSize)
			before := write(t, v.Dir()+"/before")
			check.Must(t, before.Sync())
			check.Must(t, fault(v))
			during := write(t, v.Dir()+"/during")
			err := during.Sync()
			if t.Log(err); err == nil {
				t.Error("got no error from fsync during the fault, want one")
			}
			check.Must(t, v.Heal())
			after := write(t, v.Dir()+"/after")
			check.Must(t, after.Sync())
			for f, want := range map[*os.File]bool{before: true, during: false, after: true} {
				check.Must(t, Evict(f.Name()))
				if got := intact(f.Name()); got != want {
					t.Errorf("%s: got intact %v, want %v", filepath.Base(f.Name()), got, want)
				}
			}
		})
	}
}

// TestKillLeavesNothing kills a process that has created a slow volume and attached it in its own mount namespace.
func TestKillLeavesNothing(t *testing.T) {
	if dir := os.Getenv("VOLUME_TEST_DIR"); dir != "" {
		holdVolume(t, dir)
		return
	}
	ForTest(t, MinSize) // skips the test where necessary
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestKillLeavesNothing$")
	cmd.Env = append(os.Environ(), "VOLUME_TEST_DIR="+t.TempDir())
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	_, err := cmd.StdinPipe()
	check.Must(t, err)
	out, err := cmd.StdoutPipe()
	check.Must(t, err)
	check.Must(t, cmd.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	check.Must(t, err)

	// The sequence number changes when the device is detached, even if another test attaches it again.
	sequence := "/sys/block/" + strings.TrimSpace(line) + "/diskseq"
	attached, err := os.ReadFile(sequence)
	check.Must(t, err)
	check.Must(t, cmd.Process.Kill())
	cmd.Wait()
	check.Until(t, "the loop device is detached", func() bool {
		now, err := os.ReadFile(sequence)
		return err == nil && !bytes.Equal(now, attached)
	})
}

func holdVolume(t *testing.T, dir string) {
	v := slowForTest(t, HardDisk)
	mount, err := v.Mount()
	check.Must(t, err)
	check.Must(t, Attach(mount, dir))
	write(t, dir+"/file")
	if !intact(v.Dir() + "/file") {
		t.Fatal("got different files in the two mounts, want the same")
	}
	fmt.Println(filepath.Base(v.device.loop.Name()))
	io.Copy(io.Discard, os.Stdin)
}
