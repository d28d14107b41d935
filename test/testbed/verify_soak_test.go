//go:build soak

package testbed

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/test/guest/image"
)

// verifyGuest runs hamgr verify, and checks that its exit status agrees with its result.
func verifyGuest(t *testing.T, b *Bed, flags ...string) apiv1.Verification {
	t.Helper()
	script := "hamgr verify g1 -o json " + strings.Join(flags, " ") + " 2>/dev/null; echo $?"
	text := saidOn(t, b, "h3", script)
	cut := strings.LastIndex(text, "}") + 1
	var v apiv1.Verification
	if err := json.Unmarshal([]byte(text[:cut]), &v); err != nil || !v.Done {
		t.Fatalf("hamgr verify printed %q (%v), want a final result", text, err)
	}
	if status := strings.TrimSpace(text[cut:]); (status == "0") != v.Clean() {
		t.Errorf("got exit status %s for the result %+v, want 0 exactly if the result is clean", status, v)
	}
	return v
}

// TestVerify checks hamgr verify while the guest writes: it reports no false mismatch, finds and repairs a flipped bit,
// raises and ends the alarm, and is interrupted by a move without harming the guest.
func TestVerify(t *testing.T) {
	for _, mode := range []string{"buffer", "restart"} {
		t.Run(mode, func(t *testing.T) {
			b := own(t, Options{Hosts: 3}, 3)
			g := b.g1(128)
			g.Disks = []image.Disk{{Format: "qcow2"}, {}}
			must(t, b.Start(t.Context(), "h1", g))
			onHost(t, b, "h1", fillUnused)
			c := protect(t, b, "--mode", mode)
			r := b.startRecorder(t)
			p := protectedNow(t, b)
			for i := range 10 {
				r.more(t, 5)
				if v := verifyGuest(t, b); !v.Clean() || v.Bytes != v.Total || v.Total == 0 {
					t.Fatalf("verification %d: got %+v, want a clean result for all bytes", i, v)
				}
			}

			flipBit(t, b, p.Backup, "vda.raw", 250<<20+17) // This block is a hole.
			flipBit(t, b, p.Backup, "vdb.raw", 160<<20+70000)
			if v := verifyGuest(t, b); v.Mismatched != 2 || v.Repaired != 2 || v.Incomplete != "" {
				t.Errorf("got %+v, want two blocks mismatched and repaired", v)
			}
			awaitOn(t, b, "h1", "hamgr alarm list | grep hamgr.protection.mismatch")
			if v := verifyGuest(t, b); !v.Clean() {
				t.Errorf("after the repair: got %+v, want a clean result", v)
			}
			awaitOn(t, b, "h1", "hamgr alarm list >/tmp/alarms && ! grep hamgr.protection.mismatch /tmp/alarms")
			if now := protectedNow(t, b); now.Generation != p.Generation {
				t.Errorf("got generation %d, want %d: verifying must not end the session", now.Generation, p.Generation)
			}

			onHost(t, b, "h1", "timeout -s INT 3 hamgr verify g1 --rate 1; true")
			tell(t, b, "h1", "move", "g1")
			await(t, b, "an incomplete verification", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
				return g != nil && g.Verified.Incomplete != ""
			})
			protectedAfter(t, b, p.Generation)
			if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
				t.Errorf("after the move: got %+v, want a clean result", v)
			}
			r.more(t, 5)
			r.check(t)
			verdict(t, c)
		})
	}
}

// TestVerifyStartsDuringCheckpoints starts many verifications of a guest with several disks and short epochs. QEMU
// hangs if one of their NBD handshakes completes during a checkpoint.
func TestVerifyStartsDuringCheckpoints(t *testing.T) {
	b := own(t, Options{Hosts: 3, Config: slowHosts}, 3)
	g := b.g1(128)
	g.Disks = slices.Repeat([]image.Disk{{SizeMiB: 16}}, 4)
	must(t, b.Start(t.Context(), "h1", g))
	c := startClient(t, b)
	waitAnswers(t, c, 1) // Such short epochs leave an emulated guest too little time to finish its boot.
	tell(t, b, "h1", "protect", "g1", "--epoch", "10ms")
	waitAnswers(t, c, 20)
	for i := range 60 {
		if v := verifyGuest(t, b, "--rate", "1000"); !v.Clean() {
			t.Fatalf("verification %d: got %+v, want a clean result", i, v)
		}
	}
	verdict(t, c)
}

// TestVerifyAutomatically checks that a host verifies its guests without being asked.
func TestVerifyAutomatically(t *testing.T) {
	b := own(t, Options{Hosts: 3, Config: "verify_interval: 5s\n"}, 3)
	g := b.g1(128)
	g.Disks = []image.Disk{{}}
	must(t, b.Start(t.Context(), "h1", g))
	c := protect(t, b)
	await(t, b, "a clean verification", func(_ apiv1.Status, g *apiv1.ProtectionStatus) bool {
		return g != nil && g.Verified.Clean()
	})
	verdict(t, c)
}

// TestReplicaThatCannotBeRepairedIsRebuilt first gives the image the time that a step of the clock would leave, which
// must have no effect. It then damages the replica on a host that cannot save the replaced blocks.
func TestReplicaThatCannotBeRepairedIsRebuilt(t *testing.T) {
	b := own(t, Options{Hosts: 3}, 3)
	g := b.g1(128)
	g.Disks = []image.Disk{{}}
	must(t, b.Start(t.Context(), "h1", g))
	c := protect(t, b)
	r := b.startRecorder(t)
	p := protectedNow(t, b)

	onHost(t, b, p.Backup, "touch -c -m -d '1 minute' "+replicaDisks+"/g1.*/*/vda.raw")
	r.more(t, 5)
	tell(t, b, "h1", "move", "g1")
	onHost(t, b, p.Primary, "! grep 'verifying the replica' /var/log/lab/hamgr.log")
	protectedAfter(t, b, p.Generation)

	p = moveTo(t, b, "h1") // A replica on h1 is an overlay, in which flipBit cannot find a block.
	onHost(t, b, p.Backup, "touch "+replicaDisks+"/replaced-blocks")
	flipBit(t, b, p.Backup, "vda.raw", 250<<20+17)
	if v := verifyGuest(t, b); v.Mismatched != 1 || v.Repaired != 0 {
		t.Fatalf("got %+v, want one mismatch that is not repaired", v)
	}
	protectedAfter(t, b, p.Generation)
	if v := verifyGuest(t, b); !v.Clean() {
		t.Errorf("got %+v for the new replica, want a clean result", v)
	}
	r.more(t, 5)
	r.check(t)
	verdict(t, c)
}

// flipBit inverts the lowest bit of one byte in a host's replica.
func flipBit(t *testing.T, b *Bed, host, file string, offset int) {
	t.Helper()
	onHost(t, b, host, fmt.Sprintf(`set -e; f=$(ls -t %s/g1.*/*/%s | head -1); old=$(od -An -tu1 -j%d -N1 $f)
printf "\\$(printf %%o $((old ^ 1)))" | dd of=$f bs=1 seek=%[3]d conv=notrunc,fsync`, replicaDisks, file, offset))
}
