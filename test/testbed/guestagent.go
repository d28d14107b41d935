package testbed

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"
)

// guestCommandLimit is how long a command in a guest may take.
const guestCommandLimit = 5 * time.Minute

// inGuest runs a command through a guest's agent, because SSH cannot reach a copy that is still isolated.
func (b *Bed) inGuest(ctx context.Context, host, guest string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, guestCommandLimit)
	defer cancel()
	var begun struct{ Pid int }
	request := map[string]any{"path": args[0], "arg": args[1:], "capture-output": true}
	if err := b.askAgent(ctx, host, guest, "guest-exec", request, &begun); err != nil {
		return "", err
	}
	for {
		var status struct {
			Exited   bool
			ExitCode int
			Out      string `json:"out-data"`
			Err      string `json:"err-data"`
		}
		if err := b.askAgent(ctx, host, guest, "guest-exec-status", map[string]any{"pid": begun.Pid},
			&status); err != nil {
			return "", err
		}
		if !status.Exited {
			time.Sleep(100 * time.Millisecond)
			continue
		}
		out, err := base64.StdEncoding.DecodeString(status.Out)
		if err == nil && status.ExitCode != 0 {
			text, _ := base64.StdEncoding.DecodeString(status.Err)
			err = fmt.Errorf("%v in %s: exit status %d: %s", args, guest, status.ExitCode, text)
		}
		return string(out), err
	}
}

// agentStartLimit is how long a guest's agent may take to start.
const agentStartLimit = time.Minute

// askAgent repeats a request that was lost. libvirt does not forward requests while a guest is paused for a checkpoint.
func (b *Bed) askAgent(ctx context.Context, host, guest, command string, args map[string]any, answer any) error {
	question, err := json.Marshal(map[string]any{"execute": command, "arguments": args})
	if err != nil {
		return err
	}
	for limit := time.Now().Add(agentStartLimit); ; time.Sleep(50 * time.Millisecond) {
		text, err := b.Host(host).Exec(ctx, "virsh", "-q", "qemu-agent-command", guest, string(question))
		if err == nil {
			return json.Unmarshal([]byte(text), &struct{ Return any }{answer})
		}
		if time.Now().After(limit) || ctx.Err() != nil {
			return err
		}
	}
}
