package image

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/domain/virt"
	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/mirror"
	"github.com/hamgr/hamgr/qmp/qmptest"
)

const nbdDiskWhileOff = `<disk type='network'><source protocol='nbd' name='a'><host name='n'/></source><target dev='vdb'/></disk>`

func guestWithDisks(t *testing.T, disks string) virt.Info {
	return virt.Info{Domain: domainFromXML(t, "<devices>"+disks+"</devices>")}
}

// openingQEMU reports the nodes that it was asked to add, and passes other commands on.
func openingQEMU(size int, others qmptest.Handler) *qmp.Client {
	var nodes []qemuOptions
	return qmp.New(qmptest.NewMonitor(func(command string, args json.RawMessage, files []*os.File) (any, error) {
		switch command {
		case "blockdev-add":
			node := qemuOptions{"image": qemuOptions{"virtual-size": size, "format": "raw"}}
			err := json.Unmarshal(args, &node)
			nodes = append(nodes, qemuOptions{"node-name": node["node-name"], "image": node["image"]})
			return nil, err
		case "query-named-block-nodes":
			return nodes, nil
		}
		return others(command, args, files)
	}))
}

func refuseCommand(string, json.RawMessage, []*os.File) (any, error) {
	return nil, errors.New("refused")
}

func TestNetworkDiskIsSampledWhileOff(t *testing.T) {
	const half = 256 << 10
	q := &exportingQEMU{nodes: map[string][]byte{"disk-vdb": append(bytes.Repeat([]byte{1}, half), make([]byte, half)...)}}
	for want, answer := range map[uint64]qmptest.Handler{half: q.answer, 2 * half: refuseCommand} {
		off, err := openOff(t.Context(), moveHost(t), guestWithDisks(t, nbdDiskWhileOff),
			func(context.Context, *virt.Host, []mirror.Image) (*qmp.Client, func(), error) {
				return openingQEMU(2*half, answer), func() {}, nil
			})
		must(t, err)
		if len(off.Disks) != 1 || off.Disks[0].Allocated != want {
			t.Errorf("got %+v, want a disk with %d bytes in use", off.Disks, want)
		}
	}
}

func TestOffDisksThatCannotBeOpened(t *testing.T) {
	for want, disk := range map[string]string{
		"statfs":                fileDisk("vda", t.TempDir()+"/missing.raw"),
		errOnlyRunning.Error():  strings.Replace(nbdDiskWhileOff, "nbd", "gluster", 1),
		"read the secret of me": strings.Replace(nbdDiskWhileOff, "<target", "<auth username='me'><secret usage='a'/></auth><target", 1),
	} {
		_, err := openOff(t.Context(), moveHost(t), guestWithDisks(t, disk),
			func(context.Context, *virt.Host, []mirror.Image) (*qmp.Client, func(), error) {
				return openingQEMU(512, refuseCommand), func() {}, nil
			})
		wantError(t, err, want)
	}

	volume := guestWithDisks(t, `<disk type='volume'><source pool='p' volume='a'/><target dev='vda'/></disk>`)
	_, err := openOff(t.Context(), withoutLibvirt(t, moveHost(t)), volume, nil)
	wantError(t, err, virt.ErrClosed.Error())

	_, err = openOff(t.Context(), moveHost(t), guestWithDisks(t, fileDisk("vda", "/a")+nbdDiskWhileOff),
		func(_ context.Context, _ *virt.Host, files []mirror.Image) (*qmp.Client, func(), error) {
			if !slices.Equal(files, []mirror.Image{{Path: "/a"}}) {
				t.Errorf("got the files %v, want only /a", files)
			}
			return nil, nil, errCopy
		})
	wantError(t, err, errCopy.Error())
}

// scriptedQEMU answers each command with one node. Its standard output is open for as long as it runs.
const scriptedQEMU = `#!/bin/sh
exec >"$0.out"
echo '{"QMP":{}}' >&3
while read -r line <&3; do
	id=${line##*'"id":'}
	echo '{"return":[{"node-name":"disk-vda","image":{"virtual-size":512,"format":"raw"}}],"id":'"${id%%[!0-9]*}}" >&3
done
`

func TestDisksAreListedByAQEMUThatEndsAfterwards(t *testing.T) {
	h, dir := moveHost(t), t.TempDir()
	emulator, disk := dir+"/qemu", fileDisk("vda", writeImage(t, dir+"/vda.raw"))
	must(t, errors.Join(os.WriteFile(emulator, []byte(scriptedQEMU), 0o700), unix.Mkfifo(emulator+".out", 0o600)))
	output, err := os.OpenFile(emulator+".out", os.O_RDONLY|unix.O_NONBLOCK, 0)
	must(t, err)
	defer output.Close()
	var missing error
	replaceForTest(t, &findEmulator, func(*virt.Host, context.Context, bool) (string, error) { return emulator, missing })

	disks, err := DisksOff(t.Context(), h, guestWithDisks(t, disk))
	if err != nil || len(disks) != 1 || disks[0].Size != 512 {
		t.Fatalf("got %+v (%v), want the disk", disks, err)
	}
	must(t, output.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadAll(output)
	must(t, err)

	_, err = DisksOff(t.Context(), withoutLibvirt(t, h), guestWithDisks(t, disk))
	wantError(t, err, virt.ErrClosed.Error())

	missing = errCopy
	must(t, startGuest(t, h, disk).Destroy())
	_, err = PlanMove(t.Context(), h, "mover", apiv1.DiskMoveRequest{Dir: t.TempDir()}, nil)
	wantError(t, err, errCopy.Error())
}
