package guest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
)

func (a *app) tune() *cobra.Command {
	var yes, undo, diff, cpu, legacy bool
	c := &cobra.Command{
		Use: "tune <guest>", Short: "Optimize a guest for shorter checkpoint pauses",
		Args: cobra.ExactArgs(1),
		Long: `Suggest changes to a guest's definition that shorten its checkpoint pauses. They need a full shutdown and
start. The guest keeps the devices that it uses, and their names. Windows guests get no new hardware.

Legacy virtio (0.9) usually saves the most, and is chosen if the libosinfo metadata names a Linux distribution with the
driver. For other kernels with CONFIG_VIRTIO_PCI_LEGACY, add --legacy-virtio. Without the driver, the guest does not
boot until you run --undo.

Linux on KVM also gets an invariant TSC if all hosts offer one, which keeps its timers running during checkpoints.
Earlier changes that no longer fit are repaired.

A guest with its host's CPU model can only fail over to the same CPU features, which a microcode update can change.
--cpu prevents that, and changes nothing else without --yes.`,
		Example: `  hamgr tune web1
  hamgr tune web1 --yes --cpu`,
		ValidArgsFunction: a.CompleteGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			if legacy && cpu && !yes {
				return errors.New("--cpu and --legacy-virtio cannot be used together without --yes")
			}
			var q *apiv1.TuneRequest // nil only asks for suggestions
			if yes || undo || cpu {
				q = &apiv1.TuneRequest{Undo: undo, CPU: cpu, LegacyVirtio: legacy}
			}
			t, err := requestTuning(cmd.Context(), a.Client(), args[0], q, legacy)
			if err == nil && yes && cpu { // The CPU comes first, because the other changes depend on its features.
				t, err = tuneAfterCPU(cmd.Context(), a.Client(), t, legacy)
			}
			if err != nil {
				return err
			}
			return a.Print(t, func(w io.Writer) { showTuning(w, t, undo, diff, legacy) })
		},
	}

	f := c.Flags()
	f.BoolVarP(&yes, "yes", "y", false, "apply the changes")
	f.Bool("dry-run", false, "show the changes without applying them (the default without --yes, --cpu or --undo)")
	f.BoolVar(&undo, "undo", false,
		"revert the changes made by --yes or --cpu, except for parts that were edited later")
	f.BoolVar(&cpu, "cpu", false, "replace the host's CPU model with one that all hosts support")
	f.BoolVar(&legacy, "legacy-virtio", false, "use virtio 0.9 even if the guest is not known to have the driver")
	f.BoolVar(&diff, "diff", false, "show the changes as XML")
	c.MarkFlagsMutuallyExclusive("yes", "undo")
	c.MarkFlagsMutuallyExclusive("yes", "dry-run")
	c.MarkFlagsMutuallyExclusive("undo", "dry-run", "cpu")
	c.MarkFlagsMutuallyExclusive("legacy-virtio", "undo")
	return c
}

// requestTuning applies q, or returns a preview if q is nil. With legacy, the preview includes the offered devices.
func requestTuning(ctx context.Context, c *client.Client, guest string, q *apiv1.TuneRequest,
	legacy bool,
) (apiv1.Tuning, error) {
	t, err := c.Tune(ctx, guest, q)
	if err != nil || q != nil || !legacy || t.LegacyVirtio == nil {
		return t, err
	}
	if offer := t.LegacyVirtio.Offer; len(offer) > 0 {
		t.Changes, t.LegacyVirtio.Offer, t.Waits = append(t.Changes, offer...), nil, false
		t.Saves, t.ExpectedMS, t.Gain = 0, 0, "" // The estimate does not include the offer.
	}
	return t, nil
}

// tuneAfterCPU applies the other changes after that of the CPU, and returns the result of both.
func tuneAfterCPU(ctx context.Context, c *client.Client, cpu apiv1.Tuning, legacy bool) (apiv1.Tuning, error) {
	t, err := c.Tune(ctx, cpu.Domain, &apiv1.TuneRequest{LegacyVirtio: legacy})
	if !cpu.Done {
		return t, err
	}
	if err != nil {
		return t, fmt.Errorf("%s now has the CPU model %s, but the other changes failed: %w", cpu.Domain, cpu.SharedCPU, err)
	}
	t.Changes, t.SharedCPU, t.Done, t.Waits = append(cpu.Changes, t.Changes...), cpu.SharedCPU, true, false
	return t, nil
}

// tuningCosts says what a guest loses with a change. The other changes remove only what the guest does not use.
var tuningCosts = map[string]string{
	apiv1.ChangeRootPorts: "Fewer root ports shorten a failover, but may leave only one for hot-plugging.",
	apiv1.ChangeIOThreads: "With one I/O thread, a very fast disk may handle fewer requests per second.",
	apiv1.ChangeBalloon:   "Without the balloon, virsh setmem cannot resize the running guest.",
	apiv1.ChangeRNG:       "Without the random number device, the guest uses its CPU's, and an old system may boot more slowly.",
	apiv1.ChangeVSock:     "Without vsock, programs on the host can reach the guest only through its network.",
	apiv1.ChangeVideo:     "With VGA, the guest's screen no longer follows the size of the viewer's window.",
	apiv1.ChangeLegacyVirtio: "With virtio 0.9, the guest needs its legacy driver, and loses newer features such as " +
		"UDP segmentation offload.\nRun hamgr tune again after you edit a virtio device.",
	apiv1.ChangeClock: "With the invariant TSC, Linux keeps its timers running during checkpoints. A new host must " +
		"offer the same frequency.\nThe timers also count long pauses, such as virsh suspend, after which the " +
		"guest's watchdogs can expire.",
}

// showTuning prints the changes that hamgr tune suggests, has made or has reverted.
func showTuning(w io.Writer, t apiv1.Tuning, undo, diff, legacy bool) {
	switch {
	case undo && len(t.Changes) == 0:
		fmt.Fprintf(w, "Nothing to undo for %s.\n", t.Domain)
	case undo:
		fmt.Fprintf(w, "Restored the previous definition of %s:\n", t.Domain)
	case t.Waits: // the definition is tuned, but the running guest still has the old devices
		fmt.Fprintf(w, "%s is already tuned. Shut it down and start it for the changes to take effect.\n", t.Domain)
	case len(t.Changes) == 0:
		fmt.Fprintf(w, "Nothing to tune for %s.\n", t.Domain)
	case t.Done && (t.SharedCPU != "" && t.Saves == 0 || !t.ShortensPauses()):
		fmt.Fprintf(w, "Updated the definition of %s:\n", t.Domain)
	case t.Done:
		fmt.Fprintf(w, "Updated the definition of %s. These changes make its pauses %s:\n", t.Domain, describeSaving(t))
	case !t.ShortensPauses():
		fmt.Fprintf(w, "These changes are suggested for %s:\n", t.Domain)
	case t.ExpectedMS > 0:
		fmt.Fprintf(w, "%s pauses for %.1f ms at each checkpoint. These changes would reduce that to about %.0f ms:\n",
			t.Domain, t.PauseMS, t.ExpectedMS)
	default:
		fmt.Fprintf(w, "These changes would make the pauses of %s %s:\n", t.Domain, describeSaving(t))
	}
	for _, line := range summarizeChanges(t.Changes, undo) {
		fmt.Fprintln(w, " ", line)
	}
	shown := map[string]bool{}
	for _, c := range t.Changes {
		if cost := tuningCosts[c.Kind()]; cost != "" && !undo && !shown[cost] {
			shown[cost] = true
			fmt.Fprintln(w, cost)
		}
	}
	if diff {
		for _, c := range t.Changes {
			showDiffLine(w, "-", c.Was)
			showDiffLine(w, "+", c.Is)
		}
	}
	for _, what := range t.Left {
		fmt.Fprintf(w, "Not reverted, because it was edited later: %s\n", what)
	}
	for _, c := range t.LeftOut {
		fmt.Fprintf(w, "Skipped, because QEMU on this host does not support it: %s (%s)\n", c.What, c.Why)
	}
	switch {
	case t.Done && (t.Running || t.PauseMS > 0):
		fmt.Fprintln(w, "The changes take effect after a full shutdown and start.")
	case !t.Done && len(t.Changes) > 0:
		fmt.Fprintln(w, "To apply them, run:", tuneCommand(t, legacy))
	}
	showCPUOffer(w, t, legacy)
	showModernVirtio(w, t)
	if t.SlowTimers != "" {
		fmt.Fprintf(w, "Timers still stop during checkpoints, because %s.\n", t.SlowTimers)
	}
	if t.Advice != "" && !t.Done && !undo {
		fmt.Fprintln(w, "Tip:", t.Advice)
	}
}

// tuneCommand returns the one command that makes all changes of a preview.
func tuneCommand(t apiv1.Tuning, legacy bool) string {
	line := "hamgr tune " + shell.Arg(t.Domain)
	if legacy {
		line += " --legacy-virtio"
	}
	if legacy || len(t.Changes) > 0 {
		line += " --yes"
	}
	if t.SharedCPU != "" && !t.Done {
		line += " --cpu"
	}
	return line
}

func showCPUOffer(w io.Writer, t apiv1.Tuning, legacy bool) {
	if t.SharedCPU != "" && !t.Done {
		fmt.Fprintf(w, "%s uses its host's CPU model, so a microcode update can leave it without a backup host. "+
			"To use %s, which all hosts support, run: %s\n", t.Domain, t.SharedCPU, tuneCommand(t, legacy))
	}
}

// showModernVirtio explains which devices keep virtio 1.0, with one line for each reason.
func showModernVirtio(w io.Writer, t apiv1.Tuning) {
	v := t.LegacyVirtio
	if v == nil || v.Windows {
		return
	}
	if len(v.Offer) > 0 {
		fmt.Fprintf(w, "Virtio 0.9 would shorten the pauses, but %s is not known to have the driver. If its kernel "+
			"has CONFIG_VIRTIO_PCI_LEGACY, run: %s\n", t.Domain, tuneCommand(t, true))
		return
	}
	devices := map[string][]string{}
	for _, kept := range v.Kept {
		devices[kept.Why] = append(devices[kept.Why], kept.What)
	}
	for _, why := range slices.Sorted(maps.Keys(devices)) {
		fmt.Fprintf(w, "Virtio 1.0 is kept, because %s: %s\n", why, strings.Join(devices[why], ", "))
	}
}

func describeSaving(t apiv1.Tuning) string {
	if t.Saves == 0 {
		return "shorter"
	}
	return fmt.Sprintf("about %d%% shorter", t.Saves)
}

// summarizeChanges returns one line for each change, except that all removed devices share a line.
func summarizeChanges(changes []apiv1.Change, undo bool) (lines []string) {
	var removed []string
	for _, c := range changes {
		switch c.Kind() {
		case apiv1.ChangeBalloon, apiv1.ChangeRNG, apiv1.ChangeVSock:
			removed = append(removed, c.What)
		default:
			lines = append(lines, c.What)
		}
	}
	if len(removed) > 0 {
		lines = append(lines, strings.Join(removed, ", "))
	}
	if undo {
		for i := range lines {
			lines[i] = "reverted: " + lines[i]
		}
	}
	return lines
}

// emptyElement matches <a></a>, which the diff shortens to <a/>.
var emptyElement = regexp.MustCompile(`(<\w[^<>]*)></[^<>]*>`)

func showDiffLine(w io.Writer, sign, element string) {
	if element != "" {
		fmt.Fprintln(w, " ", sign, emptyElement.ReplaceAllString(element, "$1/>"))
	}
}

// ShowTuningHint prints how much hamgr tune would shorten a guest's pauses. It prints nothing if there is no gain, or
// if the request fails.
func ShowTuningHint(ctx context.Context, a *command.App, w io.Writer, p core.Protection) {
	if p.Mode == core.ModeRestart || p.Function {
		return
	}
	t, _ := a.Client().Tune(ctx, p.Domain, nil)
	if t.Gain != "" {
		fmt.Fprintln(w, t.Gain)
	}
	showCPUOffer(w, t, false)
}
