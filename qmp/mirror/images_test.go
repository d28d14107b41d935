package mirror

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

// refusingScript is a QEMU that logs its commands, and refuses the one in $REFUSED.
const refusingScript = `#!/bin/sh
echo $$ >"$0.pid"
echo '{"QMP":{}}' >&3
while read -r line <&3; do
	echo "$line" >>"$0.log"
	case $line in
	*"$REFUSED"*) answer='"error":{"class":"GenericError","desc":"refused"}' ;;
	*) answer='"return":{}' ;;
	esac
	id=${line##*'"id":'}
	echo "{$answer,\"id\":${id%%[!0-9]*}}" >&3
done
`

func TestOpenAndCloseReportsEachFailureAndStopsItsQEMU(t *testing.T) {
	image := Image{Path: "/a", Format: "qcow2"}
	if err := OpenAndClose(t.Context(), nil, time.Minute, t.TempDir()+"/missing", image); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want a missing emulator", err)
	}

	for refused, want := range map[string]string{
		"nothing": "blockdev-add blockdev-del", "blockdev-add": "blockdev-add", "blockdev-del": "blockdev-add blockdev-del",
	} {
		t.Run(refused, func(t *testing.T) {
			t.Setenv("REFUSED", refused)
			emulator := filepath.Join(t.TempDir(), "qemu")
			check.Must(t, os.WriteFile(emulator, []byte(refusingScript), 0o700))
			err := OpenAndClose(t.Context(), nil, time.Minute, emulator, image)
			if refused == "nothing" {
				check.Must(t, err)
			} else if !strings.Contains(fmt.Sprint(err), "refused") {
				t.Errorf("got %v, want the refusal", err)
			}

			log, err := os.ReadFile(emulator + ".log")
			check.Must(t, err)
			got := strings.Join(regexp.MustCompile(`blockdev-\w+`).FindAllString(string(log), -1), " ")
			if got != want || !strings.Contains(string(log), `"backing":null`) {
				t.Errorf("got the commands %s, want %s without the backing file", log, want)
			}
			pid, err := os.ReadFile(emulator + ".pid")
			check.Must(t, err)
			check.Until(t, "QEMU has exited", func() bool {
				_, err := os.Stat("/proc/" + strings.TrimSpace(string(pid)))
				return err != nil
			})
		})
	}
}
