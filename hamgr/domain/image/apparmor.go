package image

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/internal/asuser"
)

// appArmorProfiles is where libvirt stores the profiles of guests. Tests replace it.
var appArmorProfiles = "/etc/apparmor.d/libvirt"

// allowWritesInAppArmor lets the guest's QEMU write to an image that was a backing file when the guest started. libvirt
// before 12.1 puts a deny rule for it into the guest's profile, which overrides the allow rule that it adds for a
// merge.
func allowWritesInAppArmor(ctx context.Context, uuid, path string) error {
	return editProfile(ctx, uuid, filesOfProfile, func(rules string) (string, error) { return removeDenyRule(ctx, rules, path) })
}

// allowReadsInAppArmor lets the guest's QEMU keep using a file that is about to get another name in its directory. AppArmor
// looks up an open file's present name for each new kind of access, such as the lock that a standby takes at a failover. The
// rule is in the profile itself, because libvirt rewrites its list of files when a device changes.
func allowReadsInAppArmor(ctx context.Context, uuid, path, newName string) error {
	return editProfile(ctx, uuid, "", func(rules string) (string, error) {
		target, err := pathInRules(ctx, path)
		rule := `  "` + specialInRules.ReplaceAllString(filepath.Join(filepath.Dir(target), newName), "?") + `" rk,` + "\n"
		before, after, found := strings.CutLast(rules, "}")
		if err != nil || !found || strings.Contains(rules, rule) {
			return rules, err
		}
		return before + rule + "}" + after, nil
	})
}

// specialInRules matches the characters of a path that have a meaning in a rule.
var specialInRules = regexp.MustCompile(`["\\*\[\]{}^@\n]`)

// filesOfProfile is the suffix of the file in which libvirt lists a guest's files.
const filesOfProfile = ".files"

// loadLimit is the time for compiling and loading a profile.
const loadLimit = time.Minute

// editProfile changes the rules in the part of a guest's profile with that suffix, and loads them. It does nothing if the
// guest has no profile.
func editProfile(ctx context.Context, uuid, suffix string, edit func(rules string) (string, error)) error {
	profile := appArmorProfiles + "/libvirt-" + uuid
	rulesFile := profile + suffix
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
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), loadLimit) // The next call takes the rules for loaded.
	defer cancel()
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
