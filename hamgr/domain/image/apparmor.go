package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// allowWritesInAppArmor lets the guest's QEMU write to an image that was a backing file when the guest started. libvirt
// before 12.1 puts a deny rule for it into the guest's profile, which overrides the allow rule that it adds for a
// merge.
func allowWritesInAppArmor(ctx context.Context, uuid, path string) error {
	profile := "/etc/apparmor.d/libvirt/libvirt-" + uuid
	rulesFile := profile + ".files" // libvirt lists the guest's files here.
	rules, err := os.ReadFile(rulesFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	updated, changed := removeDenyRule(string(rules), path)
	if !changed {
		return nil
	}
	if err := os.WriteFile(rulesFile, []byte(updated), 0o644); err != nil {
		return err
	}
	output, err := exec.CommandContext(ctx, "apparmor_parser", "-r", profile).CombinedOutput()
	if err != nil {
		return fmt.Errorf("load the guest's AppArmor profile: %w: %s", err, output)
	}
	return nil
}

// removeDenyRule removes the AppArmor rule that forbids writing to path.
func removeDenyRule(rules, path string) (updated string, changed bool) {
	isDenial := func(line string) bool { return strings.TrimSpace(line) == `deny "`+path+`" w,` }
	updated = strings.Join(slices.DeleteFunc(strings.SplitAfter(rules, "\n"), isDenial), "")
	return updated, updated != rules
}
