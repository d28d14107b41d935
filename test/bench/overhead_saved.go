package main

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/testbed"
)

var savedGuest = flag.Bool("saved-guest", false, "section overhead: boot the guest only once, and restore it from "+
	"the lab's cache in later runs; it then ignores changes to hamgr tune")

const (
	savedGuestDir = "/opt/hamgr/saved"
	debianImage   = "/var/lib/libvirt/images/debian.qcow2"

	// The definition is written last, and marks the saved guest as complete.
	saveGuest = `set -e; cd ` + savedGuestDir + `
virsh -q save debian memory; cp ` + debianImage + ` disk; virsh dumpxml debian > new.xml; mv new.xml debian.xml
virsh -q restore memory`
	restoreGuest = `set -e; cd ` + savedGuestDir + `
cp disk ` + debianImage + `; virsh -q define debian.xml; virsh -q restore memory`
)

// savedGuestCache returns a directory in the lab's cache that is specific to the Debian image and the accelerator.
func savedGuestCache(ctx context.Context) (cache string, err error) {
	paths, err := lab.PrepareDebian(ctx, io.Discard)
	if err != nil {
		return "", err
	}
	name := fmt.Sprintf("bench-guest-%.6x", sha256.Sum256([]byte(paths.Root+testbed.Accel())))
	err = lab.Kept(ctx, name, func(dir string) error {
		cache = dir
		return nil
	})
	return cache, err
}

// startGuest boots the Debian guest on h1, or restores it from the cache.
func (l *overheadLab) startGuest(ctx context.Context) error {
	if _, err := os.Stat(filepath.Join(l.cache, "debian.xml")); *savedGuest && err == nil {
		l.say("restoring the guest from %s", l.cache)
		if err := l.WaitCluster(ctx); err != nil {
			return err
		}
		_, err := l.Host("h1").Exec(ctx, "sh", "-c", restoreGuest)
		return err
	}
	l.say("booting a tuned Debian guest")
	// Polling the database slows the boot less than polling with SSH logins.
	const booted = "until pg_isready -q -t 30 -U postgres -h " + lab.DebianIP + "; do sleep 2; done"
	if err := l.StartDebian(ctx, func(string) {}, append(testbed.Tune, booted)...); err != nil || !*savedGuest {
		return err
	}
	l.say("saving the guest in %s", l.cache)
	_, err := l.Host("h1").Exec(ctx, "sh", "-c", saveGuest)
	return err
}
