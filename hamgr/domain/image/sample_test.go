package image

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/qmp"
	"github.com/hamgr/hamgr/qmp/qmptest"
	"github.com/hamgr/hamgr/storage/nbd"
	"github.com/hamgr/hamgr/test/check"
)

func TestNetworkDisksAreSampledOnlyWhenNecessary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const guest, fails = "sampled", 0
		defer delete(samplesByGuest.byName, guest)
		for _, step := range []struct {
			name           string
			pid            int
			node           string
			elapsed        time.Duration
			measured, want uint64
		}{
			{"the first call", 1, "a", 0, 10, 10},
			{"a recent estimate", 1, "a", 59 * time.Minute, 20, 10},
			{"an expired estimate", 1, "a", time.Minute, 20, 20},
			{"a renewed estimate", 1, "a", time.Minute, 25, 20},
			{"a failure keeps the estimate", 1, "a", time.Hour, fails, 20},
			{"right after a failure", 1, "a", time.Second, 30, 20},
			{"a minute after a failure", 1, "a", time.Minute, 30, 30},
			{"another QEMU", 2, "a", 0, 40, 40},
			{"an unknown disk counts as full", 2, "b", 0, fails, 100},
		} {
			time.Sleep(step.elapsed)
			ExpireSamples(guest, time.Hour)
			d := &Disk{Node: step.node, Size: 100}
			samplesOf(guest).fill(step.pid, []*Disk{d}, func() ([]uint64, error) {
				if step.measured == fails {
					return nil, errServerBusy
				}
				return []uint64{step.measured}, nil
			})
			if d.Allocated != step.want {
				t.Errorf("%s: got %d, want %d", step.name, d.Allocated, step.want)
			}
		}
	})
}

func TestSamplingLeavesABusyServerAlone(t *testing.T) {
	for name, c := range map[string]struct {
		exports any
		err     error
		goesOn  bool
	}{
		"idle":    {exports: []any{}, goesOn: true},
		"busy":    {exports: []any{map[string]string{"id": "backup"}}},
		"unknown": {err: errors.New("refused")},
	} {
		var others []string
		monitor := qmptest.NewMonitor(func(command string, _ json.RawMessage, _ []*os.File) (any, error) {
			if command == "query-block-exports" {
				return c.exports, c.err
			}
			others = append(others, command)
			return nil, errors.New("refused")
		})
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := sampleThroughQEMU(ctx, qmp.New(monitor), []*Disk{{Target: "vda"}}); err == nil || (len(others) > 0) != c.goesOn {
			t.Errorf("%s: got %v after the commands %q, want an error, and further commands: %v", name, err, others, c.goesOn)
		}
	}
}

func TestSampleExports(t *testing.T) {
	const mib = 1 << 20
	data := append(bytes.Repeat([]byte{1}, mib), make([]byte, mib)...)
	exports := []nbd.Export{
		{Name: "vda", Size: 2 * mib, Data: bytes.NewReader(data)}, {Name: "vdb", Size: mib, Data: bytes.NewReader(data[mib:])},
	}
	connect := func() net.Conn {
		client, server := check.Pipe()
		t.Cleanup(func() { client.Close() })
		go func() {
			defer server.Close()
			_ = nbd.ServeExports(server, exports) // The client sees the consequence of any error.
		}()
		return client
	}

	got, err := sampleExports(t.Context(), []net.Conn{connect(), connect()}, []*Disk{{Target: "vdb"}, {Target: "vda"}})
	if want := []uint64{0, mib}; !slices.Equal(got, want) || err != nil {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
	if _, err := sampleExports(t.Context(), []net.Conn{connect()}, []*Disk{{Target: "vdc"}}); err == nil {
		t.Error("got no error for a missing export")
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	silent, server := net.Pipe()
	defer server.Close()
	if _, err := sampleExports(ctx, []net.Conn{silent}, []*Disk{{Target: "vda"}}); err == nil {
		t.Error("got no error from a silent server")
	}
}

func TestExpiryOfSamplesLastsUntilTheyAreTaken(t *testing.T) {
	const guest = "expired"
	defer delete(samplesByGuest.byName, guest)
	var taken uint64
	disk := &Disk{Node: "a"}
	measure := func() ([]uint64, error) { taken++; return []uint64{taken}, nil }

	samplesOf(guest).fill(0, []*Disk{disk}, measure)
	ExpireSamples(guest, 0)
	ExpireSamples(guest, time.Hour)
	samplesOf(guest).fill(0, []*Disk{disk}, measure)
	if disk.Allocated != 2 {
		t.Errorf("got the result of sampling number %d, want 2", disk.Allocated)
	}
}

// exportingQEMU answers the commands with which a QEMU serves one block node over NBD.
type exportingQEMU struct {
	nodes    map[string][]byte
	listener net.Listener
}

func (q *exportingQEMU) answer(command string, args json.RawMessage, files []*os.File) (_ any, err error) {
	switch command {
	case "query-block-exports", "query-blockstats":
		return []any{}, nil
	case "getfd":
		q.listener, err = net.FileListener(files[0])
	case "block-export-add":
		err = q.export(args)
	}
	return nil, err
}

func (q *exportingQEMU) export(args json.RawMessage) error {
	defer q.listener.Close()
	var export struct {
		Name string `json:"name"`
		Node string `json:"node-name"`
	}
	if err := json.Unmarshal(args, &export); err != nil {
		return err
	}
	conn, err := q.listener.Accept() // The client has connected already.
	if err != nil {
		return err
	}

	data := q.nodes[export.Node]
	go func() {
		defer conn.Close()
		// The client sees the consequence of any error.
		_ = nbd.ServeExports(conn, []nbd.Export{{Name: export.Name, Size: uint64(len(data)), Data: bytes.NewReader(data)}})
	}()
	return nil
}

func TestNetworkDiskIsSampledThroughItsBlockNode(t *testing.T) {
	const half = 256 << 10
	q := &exportingQEMU{nodes: map[string][]byte{"top": append(bytes.Repeat([]byte{1}, half), make([]byte, half)...)}}
	monitor := qmp.New(qmptest.NewMonitor(q.answer))

	got, err := sampleThroughQEMU(t.Context(), monitor, []*Disk{{Target: "vda", Node: "top", Size: 2 * half}})
	must(t, err)
	if want := []uint64{half}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
