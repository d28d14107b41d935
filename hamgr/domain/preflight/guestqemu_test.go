package preflight

import "testing"

// TestAbortCommand checks that the command to abort a block job is derived from the job's name.
func TestAbortCommand(t *testing.T) {
	for job, want := range map[string]string{
		"copy-vda-libvirt-1-format":   "virsh blockjob web1 vda --abort",
		"commit-sdb-libvirt-2-format": "virsh blockjob web1 sdb --abort",
		"backup-vda-libvirt-1-format": "virsh domjobabort web1",
	} {
		if got := abortCommand("web1", job); got != want {
			t.Errorf("%s: %s, want %s", job, got, want)
		}
	}
}
