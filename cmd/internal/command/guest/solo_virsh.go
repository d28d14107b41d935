package guest

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// checkVirsh refuses a virsh command for the guest that cannot reach it, so that the replica is not dropped in vain.
// Other commands are not examined.
func (j *soloJob) checkVirsh(ctx context.Context, node string, p core.Protection, argv []string) error {
	at := 0
	if filepath.Base(argv[0]) == "sudo" && len(argv) > 1 {
		at = 1
	}
	words := strings.FieldsFunc(strings.Join(argv, " "), func(c rune) bool { return strings.ContainsRune(" =;", c) })
	namesGuest := slices.Contains(words, p.Domain) || slices.Contains(argv, p.Domain) ||
		slices.Contains(words, p.UUID)
	if filepath.Base(argv[at]) != "virsh" || !namesGuest {
		return nil
	}

	uri := virshURI(argv[at+1:])
	advice := "run the command on " + p.Primary + ", or add -c qemu+ssh://" + p.Primary + "/system"
	if local := uri == "" || strings.Contains(uri, ":///"); local && !j.ClientOnly && j.URL == "" {
		if node == p.Primary {
			return nil
		}
		return apiv1.Failure(apiv1.CodeConflict, advice, "%s is on %s, where virsh on %s cannot reach it",
			p.Domain, p.Primary, node)
	}

	ctx, cancel := context.WithTimeout(ctx, soloTimeout)
	defer cancel()
	trial := slices.Clone(argv[:at+1])
	if uri != "" {
		trial = append(trial, "-c", uri)
	}
	lookup := exec.CommandContext(ctx, trial[0], append(trial[1:], "domname", p.UUID)...)
	lookup.WaitDelay = time.Second
	if text, err := lookup.CombinedOutput(); err != nil {
		return apiv1.Failure(apiv1.CodeConflict, advice, "virsh cannot reach %s: %s", p.Domain,
			cmp.Or(strings.TrimSpace(string(text)), err.Error()))
	}
	return nil
}

// virshURI returns the connection that virsh's arguments or the environment select, or "".
func virshURI(args []string) string {
	for i, arg := range args {
		if (arg == "-c" || arg == "--connect") && i+1 < len(args) {
			return args[i+1]
		}
		for _, prefix := range []string{"--connect=", "-c"} {
			if uri, found := strings.CutPrefix(arg, prefix); found {
				return uri
			}
		}
	}
	return cmp.Or(os.Getenv("VIRSH_DEFAULT_CONNECT_URI"), os.Getenv("LIBVIRT_DEFAULT_URI"))
}
