package testbed

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/internal/diskload"
	"github.com/hamgr/hamgr/test/lab"
	"github.com/hamgr/hamgr/test/volume"
)

// TestLoadGuest checks the tool that the disk benchmark and other tests rely on, with an image on a slow volume.
func TestLoadGuest(t *testing.T) {
	const (
		dir   = "/srv/loadguest"
		image = dir + "/vdb.raw"
		span  = 8 << 20
	)
	b := use(t)
	ctx, cancel := context.WithTimeout(t.Context(), check.Patience)
	defer cancel()
	must(t, b.Host("h1").AddVolume(lab.Volume{Dir: dir, Size: 256 << 20, Speed: &volume.Speed{Latency: time.Millisecond}}))
	must(t, diskload.Fill(b.PathOn("h1", dir+"/vda.raw"), 1, 0, 1<<20))
	must(t, diskload.Fill(b.PathOn("h1", image), 1, 2*span, 0))
	c, err := b.StartLoadGuest(ctx, "h1", diskload.Guest{Name: "load", Number: 150, Disks: []string{dir + "/vda.raw", image}})
	must(t, err)
	defer c.Close()
	verify := func(r diskload.Result) error {
		f, err := os.Open(b.PathOn("h1", image))
		must(t, err)
		defer f.Close()
		return r.Check(f)
	}

	for name, l := range map[string]diskload.Load{
		"several passes": {Span: 100 * 4096, Depth: 64, Requests: 1000},
		"misaligned":     {Span: span, Offset: 512, Stride: 8192, Depth: 8, Flush: true, Requests: 40},
		"large":          {Span: span, Size: 1 << 20, Sequential: true, Depth: 4, Requests: 20},
		"round trips":    {Span: span, Size: 512, RoundTrip: true, Requests: 10},
		"limited":        {Span: span, Depth: 8, Rate: 100, Requests: 21},
		"zeroes":         {Op: diskload.WriteZeroes, Offset: span, Span: span, Size: 65536, Depth: 4, Requests: 20},
		"discards":       {Op: diskload.Discard, Span: span, Size: 65536, Depth: 4, Requests: 20},
		"reads":          {Op: diskload.Read, Span: span, Depth: 4, Requests: 20},
	} {
		l.Disk = 1
		r, err := c.Run(ctx, l)
		if err = errors.Join(err, verify(r)); err != nil || r.Completed != l.Requests || r.Confirmed != l.Requests {
			t.Fatalf("%s: %d requests are complete and %d confirmed, want %d: %v", name, r.Completed, r.Confirmed, l.Requests, err)
		}
		if l.Rate > 0 && r.Took < 200*time.Millisecond {
			t.Errorf("%s: took %v, want at least 200 ms", name, r.Took)
		}
		if l.Op == diskload.Write && r.Latency(0.5) < time.Millisecond/2 {
			t.Errorf("%s: got a median latency of %v on a device with 1 ms", name, r.Latency(0.5))
		}
		if r.Confirmed++; (l.Op == diskload.Write || l.Op == diskload.WriteZeroes) && verify(r) == nil {
			t.Errorf("%s: got no error for a request that was never made", name)
		}
	}

	if _, err := c.Run(ctx, diskload.Load{Span: span, Disk: 2}); err == nil {
		t.Error("got no error for a disk that does not exist")
	}
	if r, err := c.Run(ctx, diskload.Load{Offset: 1 << 30, Span: span, Requests: 3}); err == nil || r.Confirmed != 0 {
		t.Errorf("beyond the disk's end, got %d confirmed requests and the error %v, want only an error", r.Confirmed, err)
	}

	endless := func() *diskload.Run {
		run := c.Start(ctx, diskload.Load{Disk: 1, Span: span, Depth: 32, PingEvery: time.Millisecond})
		check.Until(t, "the guest confirms writes", func() bool { return run.Progress().Confirmed > 100 })
		return run
	}
	r, err := endless().Stop()
	must(t, errors.Join(err, verify(r)))

	run := endless()
	onHost(t, b, "h1", "virsh -q destroy load && virsh -q start load")
	if r, err = run.Wait(); !errors.Is(err, diskload.ErrRebooted) {
		t.Errorf("got %v after a reboot, want %v", err, diskload.ErrRebooted)
	}
	must(t, verify(r))

	onHost(t, b, "h1", "virsh -q destroy load && virsh -q undefine load")
	_, err = b.Host("h1").RemoveVolume(dir)
	must(t, err)
}
