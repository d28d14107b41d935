package testbed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/internal/runnotes"
	"github.com/hamgr/hamgr/test/lab"
)

// loadProgram is the name of the load guest's program, in the directory that all hosts have as /opt/hamgr/guest.
const loadProgram = "diskload"

// StartLoadGuest defines and starts a load guest whose images exist, and returns a client once it responds. The caller
// must close the client. Guests must not be started concurrently.
func (b *Bed) StartLoadGuest(ctx context.Context, host string, g diskload.Guest) (*diskload.Client, error) {
	dir := filepath.Join(b.Out, "guest")
	if !b.builtLoadGuest {
		if err := diskload.Build(ctx, filepath.Join(dir, loadProgram)); err != nil {
			return nil, err
		}
		b.builtLoadGuest = true
	}
	domainType := "qemu"
	if b.devKVM || b.kind == lab.KVM {
		domainType = "kvm"
	}
	xml, err := g.XML(domainType, "/opt/hamgr/guest/"+loadProgram)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, g.Name+".xml"), []byte(xml), 0o644); err != nil {
		return nil, err
	}
	runnotes.Addf("guest: a load guest with %d disks", len(g.Disks))
	if _, err := b.Run(ctx, host, `virsh -q define "/opt/hamgr/guest/$1.xml" && virsh -q start "$1"`, g.Name); err != nil {
		return nil, err
	}

	conn, err := b.dialFromClient(ctx, "udp", g.Address())
	if err != nil {
		return nil, err
	}
	client := diskload.NewClient(conn)
	ctx, cancel := context.WithTimeout(ctx, b.patience*time.Minute)
	defer cancel()
	if err := client.Await(ctx); err != nil {
		return nil, errors.Join(err, client.Close())
	}
	return client, nil
}

// PathOn returns the path under which this process reaches a file of a running host that shares its kernel. The path
// must not contain an absolute symbolic link.
func (b *Bed) PathOn(host, path string) string {
	return fmt.Sprintf("/proc/%d/root%s", b.Host(host).Pid(), path)
}

// ReplicaImage returns the result of PathOn for a disk in the newest copy that a host has of a guest in DiskDir. It
// follows the link to a pool.
func (b *Bed) ReplicaImage(host, guest, target string) (string, error) {
	paths, err := filepath.Glob(b.PathOn(host, fmt.Sprintf("%s/%s.*/*/%s.raw", DiskDir, guest, target)))
	if err != nil {
		return "", err
	}
	var newest string
	var modified time.Time
	for _, path := range paths {
		if link, err := os.Readlink(path); err == nil && filepath.IsAbs(link) {
			path = b.PathOn(host, link)
		}
		if info, err := os.Stat(path); err == nil && !info.ModTime().Before(modified) {
			newest, modified = path, info.ModTime()
		}
	}
	if newest == "" {
		return "", fmt.Errorf("find the copy of %s's disk %s on %s: %w", guest, target, host, os.ErrNotExist)
	}
	return newest, nil
}
