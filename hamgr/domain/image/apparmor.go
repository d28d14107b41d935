package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/internal/asuser"
)

// appArmorProfiles is where libvirt stores the profiles of guests. Tests replace it.
var appArmorProfiles = "/etc/apparmor.d/libvirt"

// allowWritesInAppArmor lets the guest's QEMU write to an image that was a backing file when the guest started. libvirt
// before 12.1 puts a deny rule for it into the guest's profile, which overrides the allow rule that it adds for a
// merge.
func allowWritesInAppArmor(ctx context.Context, uuid, path string) error {
	return editProfile(ctx, uuid, func(rules string) (string, error) { return removeDenyRule(ctx, rules, path) })
}

// followRenameInAppArmor lets the guest's QEMU open an image that has been renamed within its directory, and has left a
// link at oldName. QEMU opens an image again at the end of a migration, and needs its rule to resize it.
func followRenameInAppArmor(ctx context.Context, uuid, oldName string) error {
	return editProfile(ctx, uuid, func(rules string) (string, error) {
		target, err := pathInRules(ctx, oldName)
		before := filepath.Join(filepath.Dir(target), filepath.Base(oldName))
		return strings.ReplaceAll(rules, `"`+before+`" rwk,`, `"`+target+`" rwk,`), err
	})
}

// editProfile changes the rules for a guest's files and loads them. It does nothing if the guest has no profile.
func editProfile(ctx context.Context, uuid string, edit func(rules string) (string, error)) error {
	profile := appArmorProfiles + "/libvirt-" + uuid
	rulesFile := profile + ".files" // libvirt lists the guest's files here.
	rules, err := os.ReadFile(rulesFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	updated, err := edit(string(rules))
	if err != nil || updated == string(rules) {
		return err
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

// pathInRules returns the name that AppArmor has for an image. Rules have paths without symbolic links, so that of a
// logical volume names a device such as /dev/dm-3.
func pathInRules(ctx context.Context, path string) (string, error) {
	target, err := readStorage(ctx, path, func() (string, error) { return asuser.Read(path, filepath.EvalSymlinks) })
	if err != nil {
		return "", fmt.Errorf("find the image in the guest's AppArmor profile: %w", err)
	}
	return target, nil
}

// removeDenyRule removes the AppArmor rule that forbids writing to an image.
func removeDenyRule(ctx context.Context, rules, path string) (string, error) {
	if !filepath.IsAbs(path) { // An image on the network has no rule.
		return rules, nil
	}
	target, err := pathInRules(ctx, path)
	if err != nil {
		return "", err
	}
	isDenial := func(line string) bool { return strings.TrimSpace(line) == `deny "`+target+`" w,` }
	return strings.Join(slices.DeleteFunc(strings.SplitAfter(rules, "\n"), isDenial), ""), nil
}
