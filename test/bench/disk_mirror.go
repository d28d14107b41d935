package main

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"time"

	"github.com/hamgr/hamgr/internal/wait"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/testbed"
)

// mirrorKeys is the directory of the key with which QEMU's mirror uses TLS. All hosts share it.
const mirrorKeys = "/opt/hamgr/guest/psk"

// mirrorServer is the target of QEMU's own synchronous mirror. The hosts lack qemu-nbd, so a QEMU without a machine
// runs the same NBD server.
type mirrorServer struct {
	cmd      *exec.Cmd
	pid      int // in this machine's numbering
	address  object
	commands io.WriteCloser
	replies  *json.Decoder
}

func (g *diskGuest) mirrorImage(disk int) string {
	return fmt.Sprintf("%s/mirror-%s-%s.raw", testbed.DiskDir, g.name, diskload.Target(disk))
}

// startMirrorServer exports an empty image for each of the guest's disks on the backup host.
func (g *diskGuest) startMirrorServer() (err error) {
	if err := writeMirrorKey(g.PathOn(diskBackup, mirrorKeys)); err != nil {
		return err
	}
	// Each kind of storage gets the cache mode in which the mirror is faster.
	cache := "cache.direct=off"
	if len(g.lab.volumes) > 0 {
		cache = "cache.direct=on,aio=native"
	}
	pidFile := "/run/" + g.name + ".pid"
	args := []string{
		"qemu-system-x86_64", "-M", "none", "-nodefaults", "-display", "none", "-qmp", "stdio", "-pidfile", pidFile,
		"-object", "tls-creds-psk,id=tls,endpoint=server,dir=" + mirrorKeys,
	}
	for i := range g.disks {
		info, err := os.Stat(g.image(i))
		if err == nil {
			err = diskload.Fill(g.PathOn(diskBackup, g.mirrorImage(i)), 1, 0, info.Size())
		}
		if err != nil {
			return err
		}
		args = append(args, "-blockdev", fmt.Sprintf("driver=file,node-name=%s,filename=%s,discard=unmap,%s",
			diskload.Target(i), g.mirrorImage(i), cache))
	}

	host := g.Host(diskBackup)
	g.lab.mirrors++
	s := &mirrorServer{
		cmd:     host.Command(context.Background(), args...), // It outlives the turn that starts it.
		address: object{"host": host.IP, "port": strconv.Itoa(10800 + g.lab.mirrors)},
	}
	if err := s.start(); err != nil {
		return err
	}
	g.mirror, g.backup = s, diskBackup
	err = errors.Join(s.execute("qmp_capabilities", object{}),
		s.execute("nbd-server-start", object{"addr": object{"type": "inet", "data": s.address}, "tls-creds": "tls"}))
	for i := range g.disks {
		name := diskload.Target(i)
		err = errors.Join(err,
			s.execute("block-export-add", object{"type": "nbd", "id": name, "node-name": name, "writable": true}))
	}
	if err != nil {
		return err
	}
	s.pid, err = pidInFile(g.Bed, diskBackup, pidFile)
	return err
}

// writeMirrorKey creates a key in a directory, unless it has one.
func writeMirrorKey(dir string) error {
	path := filepath.Join(dir, "keys.psk")
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	key := "qemu:" + hex.EncodeToString([]byte(rand.Text())) + "\n"
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(path, []byte(key), 0o644))
}

func (s *mirrorServer) start() (err error) {
	s.cmd.Stderr = os.Stderr
	if s.commands, err = s.cmd.StdinPipe(); err != nil {
		return err
	}
	output, err := s.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	s.replies = json.NewDecoder(output)
	return s.cmd.Start()
}

func (s *mirrorServer) execute(command string, arguments object) error {
	defer time.AfterFunc(time.Minute, func() { s.cmd.Process.Kill() }).Stop()
	err := json.NewEncoder(s.commands).Encode(object{"execute": command, "arguments": arguments})
	for err == nil {
		var reply struct {
			Return any
			Error  *struct{ Desc string }
		}
		switch err = s.replies.Decode(&reply); {
		case reply.Return != nil:
			return nil
		case reply.Error != nil:
			err = errors.New(reply.Error.Desc)
		}
	}
	return fmt.Errorf("the mirror's server: %s: %w", command, err)
}

// stop ends the server, if there is one.
func (s *mirrorServer) stop() {
	if s != nil {
		s.cmd.Process.Kill()
		s.cmd.Wait()
	}
}

// startMirror starts a write-blocking mirror of each disk, and returns how long their first copies took. It starts the
// server first, unless that is running.
func (g *diskGuest) startMirror(ctx context.Context) (time.Duration, error) {
	if g.mirror == nil {
		if err := g.startMirrorServer(); err != nil {
			return 0, err
		}
	}
	var drives []struct {
		Inserted struct {
			Node string `json:"node-name"`
		}
	}
	key := object{"qom-type": "tls-creds-psk", "id": "tls", "endpoint": "client", "dir": mirrorKeys}
	if err := errors.Join(g.qmp(ctx, "query-block", &drives), g.qmpWith(ctx, "object-add", key, nil)); err != nil {
		return 0, err
	}
	server := object{"type": "inet"}
	maps.Copy(server, g.mirror.address)
	for i := range drives {
		name := diskload.Target(i)
		if err := g.qmpWith(ctx, "blockdev-add", object{
			"driver": "nbd", "node-name": name, "server": server, "export": name, "tls-creds": "tls", "discard": "unmap",
		}, nil); err != nil {
			return 0, err
		}
	}

	began := time.Now()
	for i, drive := range drives {
		name := diskload.Target(i)
		if err := g.qmpWith(ctx, "blockdev-mirror", object{
			"job-id": name, "device": drive.Inserted.Node, "target": name, "sync": "full", "copy-mode": "write-blocking",
		}, nil); err != nil {
			return 0, err
		}
	}
	err := g.awaitMirror(ctx, began)
	return time.Since(began), err
}

// awaitMirror waits until all mirrors are ready. It asks rarely at first, because each request takes CPU time from the
// copy.
func (g *diskGuest) awaitMirror(ctx context.Context, began time.Time) error {
	for {
		var jobs []struct {
			Ready       bool
			Offset, Len float64
		}
		if err := g.qmp(ctx, "query-block-jobs", &jobs); err != nil {
			return err
		}
		if len(jobs) != len(g.disks) {
			return fmt.Errorf("QEMU has %d mirrors of %d disks", len(jobs), len(g.disks))
		}
		ready, done, all := true, 1.0, 1.0
		for _, job := range jobs {
			ready, done, all = ready && job.Ready, done+job.Offset, all+job.Len
		}
		if ready {
			return nil
		}
		left := time.Since(began).Seconds() * (all - done) / done
		if err := wait.Sleep(ctx, time.Duration(min(left/3, 0.5)*float64(time.Second))); err != nil {
			return err
		}
	}
}

// stopMirror undoes startMirror, and deletes the server's images.
func (g *diskGuest) stopMirror(ctx context.Context) (err error) {
	for i := range g.disks {
		err = errors.Join(err, g.qmpWith(ctx, "block-job-cancel", object{"device": diskload.Target(i)}, nil))
	}
	if err = errors.Join(err, g.awaitUnreplicated(ctx)); err != nil {
		return err
	}
	for i := range g.disks {
		err = errors.Join(err, g.qmpWith(ctx, "blockdev-del", object{"node-name": diskload.Target(i)}, nil),
			os.Remove(g.PathOn(diskBackup, g.mirrorImage(i))))
	}
	g.mirror.stop()
	g.mirror = nil
	return errors.Join(err, g.qmpWith(ctx, "object-del", object{"id": "tls"}, nil))
}
