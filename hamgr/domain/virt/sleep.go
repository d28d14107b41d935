package virt

import (
	"context"
	"fmt"
	"strings"
)

// pm1ControlPorts are the I/O ports at which SeaBIOS and OVMF place PM1_CNT, the ACPI register that a guest writes to
// enter a sleep state.
var pm1ControlPorts = []int{0x604, 0xb004}

// Fields of PM1_CNT.
const (
	sleepTypeMask = 7 << 10 // SLP_TYP: the requested state
	sleepTypeS3   = 1 << 10 // suspend to RAM, as numbered in QEMU's ACPI tables
	sleepEnable   = 1 << 13 // SLP_EN: triggers the transition, and always reads as 0
)

// FinishSleep completes a suspend to RAM that the guest requested just before its last checkpoint. QEMU had queued the
// request, but checkpoints do not contain that queue. The restored guest would wait forever to fall asleep, and could
// not be woken. FinishSleep therefore repeats the guest's write to the register.
func (h *Host) FinishSleep(ctx context.Context, name string) error {
	for _, port := range pm1ControlPorts {
		output, err := h.humanMonitorCommand(ctx, name, fmt.Sprintf("i /h %#x", port))
		if err != nil {
			return err
		}
		value, requested := parseSleepRequest(output)
		if !requested {
			continue
		}
		if state, err := h.RunState(ctx, name); err != nil || state != "running" {
			return err
		}
		_, err = h.humanMonitorCommand(ctx, name, fmt.Sprintf("o /h %#x %#x", port, value|sleepEnable))
		return err
	}
	return nil
}

// parseSleepRequest parses QEMU's output for a read of PM1_CNT, and reports whether the register requests S3. A guest
// changes the state in the register when it wakes up, and an unused port reads as all ones.
func parseSleepRequest(output string) (value int, requested bool) {
	_, number, _ := strings.Cut(output, "=")
	_, err := fmt.Sscanf(strings.TrimSpace(number), "%v", &value)
	return value, err == nil && value&sleepTypeMask == sleepTypeS3
}
