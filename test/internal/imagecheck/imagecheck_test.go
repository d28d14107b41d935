package imagecheck

import (
	"os/exec"
	"strings"
	"testing"
)

// tools defines the shell functions of the cases. crash leaves the counts stale, and forget hides that from QEMU, which
// then allocates the same clusters again.
const tools = `qemu-img create -q -f qcow2 -o lazy_refcounts=on image 8M
crash() { qemu-io -c 'write 0 64k' -c 'write 1M 1M' -c flush -c 'sigraise 9' image || true; }
features() { printf "\\$1" | dd of=image bs=1 seek=79 conv=notrunc status=none; }
forget() { features 0; }
allocate() { qemu-io -c 'write 4M 1M' image; }
`

func TestTree(t *testing.T) {
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("needs qemu-img")
	}
	for _, c := range []struct{ name, script, want string }{
		{"closed", "allocate; echo text > other; ln -s missing link", ""},
		{"snapshot", "allocate; qemu-img snapshot -c monday image; allocate", ""},
		{"missing backing file", "qemu-img rebase -u -b missing -F raw image", ""},
		{"dirty", "crash", ""},
		{"repaired", "crash; allocate", ""},
		{"stale counts in a clean image", "crash; forget", "refcount=0 reference=1"},
		{"shared clusters in a dirty image", "crash; forget; allocate; features 1", "reference=2"},
		{"shared clusters with matching counts", "crash; forget; allocate; qemu-img check -r all image", "share a cluster"},
		{"marked as corrupt", "features 2", "corrupt"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			prepare := exec.CommandContext(t.Context(), "sh", "-ec", tools+c.script)
			prepare.Dir = t.TempDir()
			if text, err := prepare.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, text)
			}

			images, err := Tree(t.Context(), nil, prepare.Dir, prepare.Dir+"/missing")
			if c.want == "" && (err != nil || images != 1) {
				t.Errorf("got %d images and error %v, want one sound image", images, err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got error %v, want %q", err, c.want)
			}
		})
	}
}
