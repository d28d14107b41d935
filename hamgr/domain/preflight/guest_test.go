package preflight

import "testing"

// TestEndJob: the job's name says which command ends it.
func TestEndJob(t *testing.T) {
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
