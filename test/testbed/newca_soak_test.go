//go:build soak

package testbed

import (
	"os"
	"path/filepath"
	"testing"
)

// TestReplaceCA follows "Replacing the CA" in docs/security.md. The guest keeps its process and its client's
// connection, a certificate of the old CA is refused, and the guest can fail over afterwards.
func TestReplaceCA(t *testing.T) {
	b, c := ownGuest(t, Options{Hosts: 3})
	ctx := t.Context()
	const oldUser, policies = SharedStorage + "/alice.pem", "/root/guests.yaml"
	onHost(t, b, "h1", "mkdir -p "+SharedStorage)
	order(t, b, "h1", "user", "create", "alice", "--file", oldUser, "--identity", identityDir+"h1")
	asOldUser := []string{"--as", oldUser, "--url", "https://10.77.0.2:7400", "status"}
	order(t, b, "client", asOldUser...)
	primary := protectedNow(t, b).Primary
	process := qemu(t, b, primary)

	onHost(t, b, "h1", "hamgr status -o yaml > "+policies+" && echo 'guests: {}' | hamgr apply - --prune --yes")
	waitAnswers(t, c, 20)
	program := filepath.Join(b.Out, "bin", "hamgr")
	must(t, os.Rename(program, program+".away")) // Otherwise the hosts would restart it immediately.
	for _, h := range b.hosts {
		kill(t, b, h, agent)
		onHost(t, b, h, "rm -r "+identityDir+h+" "+DataDir+"/raft")
	}
	waitAnswers(t, c, 20)
	must(t, os.Rename(program+".away", program))
	order(t, b, "h1", "cluster", "init", "--node", "h1", "--addr", b.Host("h1").IP, "--identity", identityDir+"h1")
	must(t, b.join(ctx, b.hosts[1:]))
	must(t, b.WaitCluster(ctx))
	order(t, b, "h1", "apply", policies, "--yes")

	protectedNow(t, b)
	if got := qemu(t, b, primary); got != process {
		t.Errorf("QEMU's process: got %s, want %s", got, process)
	}
	if text, err := b.Hamgr(ctx, "client", asOldUser...); err == nil {
		t.Errorf("a certificate of the old CA: got %s, want a refusal", text)
	}
	powerOff(t, b, primary)
	waitAnswers(t, c, 20)
	verdict(t, c)
}
