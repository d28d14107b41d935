package node

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/storage/wire"
	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/inject"
)

func TestWhichMemoryDirsAreUsed(t *testing.T) {
	check.NeedRoot(t)
	shm := t.TempDir()
	check.Must(t, unix.Chmod(shm, 0o1777))
	defer func(dir string) { defaultMemoryDir = dir }(defaultMemoryDir)
	defaultMemoryDir = filepath.Join(shm, "hamgr")
	for _, name := range []string{"hamgr", "taken", "replicas"} {
		check.Must(t, errors.Join(os.Mkdir(filepath.Join(shm, name), 0o777), os.Chown(filepath.Join(shm, name), 65534, 0)))
	}

	for dir, want := range map[string]error{
		defaultMemoryDir: nil, shm: nil, shm + "/new": nil, shm + "/taken": safepath.ErrPlanted,
	} {
		n := Node{Config: Config{MemoryDir: dir}}
		if err := n.CheckMemory(0); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", dir, err, want)
		}
		if info, err := os.Stat(dir + "/replicas"); want == nil && (err != nil || info.Mode().Perm() != 0o700) {
			t.Errorf("%s: got %v (%v), want a private directory for replicas", dir, info, err)
		}
	}
}

func TestAdmissionCountsTheAllowanceForCheckpoints(t *testing.T) {
	var n Node
	for memory, need := range map[uint64]uint64{128 << 20: 160 << 20, 8 << 30: 9 << 30} {
		if fits, lacks := n.checkReplicaFits(memory, need), n.checkReplicaFits(memory, need-1); fits != nil || lacks == nil {
			t.Errorf("%d MiB: got %v and %v, want it to need %d MiB", memory>>20, fits, lacks, need>>20)
		}
	}
}

func TestNothingIsCreatedInADefaultMemoryDirThatOthersCanChange(t *testing.T) {
	defer func(dir string) { defaultMemoryDir = dir }(defaultMemoryDir)
	defaultMemoryDir = t.TempDir()
	check.Must(t, os.Chmod(defaultMemoryDir, 0o777))
	n := Node{Config: Config{MemoryDir: defaultMemoryDir}}
	if err := n.CheckMemory(0); !errors.Is(err, safepath.ErrExposed) {
		t.Errorf("got %v, want ErrExposed", err)
	}
	if entries, err := os.ReadDir(defaultMemoryDir); err != nil || len(entries) > 0 {
		t.Errorf("got the entries %v (%v), want none", entries, err)
	}
}

func TestOnlyAKnownLackOfMemoryRefusesAReplica(t *testing.T) {
	n := Node{Config: Config{MemoryDir: t.TempDir()}}
	for _, memory := range []uint64{1 << 60, math.MaxUint64/9*8 + 1<<10} { // With its allowance, the latter overflows.
		err := n.CheckMemory(memory)
		if refusal, ok := errors.AsType[*wire.RefusedError](err); !ok || refusal.Code != wire.CodeNoMemory {
			t.Errorf("%d bytes: got %v, want a refusal for lack of memory", memory, err)
		}
	}

	var err error
	check.Must(t, inject.Files("/proc/meminfo", func(inject.Call) unix.Errno { return unix.EMFILE },
		func() { err = n.CheckMemory(1) }))
	if !errors.Is(err, unix.EMFILE) {
		t.Errorf("got %v, want the error of reading the free memory", err)
	}
}
