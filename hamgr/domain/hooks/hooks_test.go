package hooks

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hamgr/hamgr/test/check"
)

func useDir(t *testing.T) {
	previous := Dir
	Dir = t.TempDir()
	t.Cleanup(func() { Dir = previous })
}

func install(t *testing.T, name, script string, mode os.FileMode) Hook {
	path := filepath.Join(Dir, name)
	check.Must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	check.Must(t, os.WriteFile(path, []byte("#!/bin/sh\n"+script+"\n"), mode))
	return Hook{Path: path}
}

func namesOf(list []Hook) (names []string) {
	for _, h := range list {
		names = append(names, strings.TrimPrefix(h.Path, Dir+"/"))
	}
	return names
}

func TestHooksAreThoseThatLibvirtRuns(t *testing.T) {
	useDir(t)
	if got := List(); got != nil {
		t.Errorf("got %q in an empty directory", namesOf(got))
	}
	const aware = `grep -q 'state="waiting"' && exit; [ $2 = started ]`
	install(t, "qemu", aware, 0o755)
	install(t, "daemon", "", 0o755)
	install(t, "target", aware, 0o700)
	install(t, "qemu.d/20-dns", "[ $2 = started ]", 0o701)
	install(t, "qemu.d/README", "", 0o644)
	install(t, "qemu.d/web1/start", "", 0o755)
	for name, target := range map[string]string{"10-link": "../target", "dangling": "../none", "loop": "loop"} {
		check.Must(t, os.Symlink(target, filepath.Join(Dir, "qemu.d", name)))
	}

	marked, others := Split()
	if got, want := namesOf(marked), []string{"qemu", "qemu.d/10-link"}; !slices.Equal(got, want) {
		t.Errorf("got %q as looking for the mark, want %q", got, want)
	}
	want := []string{"qemu.d/20-dns", "qemu.d/loop"}
	if !slices.Equal(namesOf(others), want) || others[0].Err != nil || others[1].Err == nil {
		t.Errorf("got the other hooks %+v, want %q, and an error for the last", others, want)
	}
}

func TestUnreadableDirectoryMayHaveHooks(t *testing.T) {
	useDir(t)
	dir := install(t, "qemu.d", "", 0o755).Path
	if got := List(); got != nil {
		t.Errorf("got %q, want none if qemu.d is a file", namesOf(got))
	}
	check.Must(t, os.Remove(dir))
	check.Must(t, os.Symlink("qemu.d", dir))
	if _, unaware := Split(); len(unaware) != 1 || unaware[0].Err == nil {
		t.Errorf("got %+v, want the directory with its error", unaware)
	}
}

var markTests = map[string]bool{
	`grep -q 'state="waiting"'`:                     true,
	`grep -q "state=\"waiting\""`:                   true,
	`grep -q state=.waiting`:                        true,
	`xmllint --xpath "//*[@state='waiting']" -`:     true,
	`if mark.get("state") == "waiting":`:            true,
	"\x7fELF\x00\xff" + `state="waiting"` + "\x00":  true,
	"# Replicas\n" + `*'state="waiting"'*) exit ;;`: true,
	`  # TODO: look for state="waiting"`:            false,
	`state=waiting`:                                 false,
	`echo "state: waiting"`:                         false,
	`grep -q urn:hamgr:standby`:                     false, // A guest keeps that element after a move.
	"":                                              false,
}

func TestLooksForMark(t *testing.T) {
	for text, want := range markTests {
		if got := (Hook{Content: []byte(text)}).LooksForMark(); got != want {
			t.Errorf("%q: got %t, want %t", text, got, want)
		}
	}
}

func FuzzLooksForMark(f *testing.F) {
	for text := range markTests {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if (Hook{Content: []byte(text)}).LooksForMark() && !strings.Contains(text, "waiting") {
			t.Errorf("%q counts as a test for the mark", text)
		}
	})
}

func TestStartedCallsAHookAsLibvirtDoes(t *testing.T) {
	useDir(t)
	t.Setenv("NOTIFY_SOCKET", "of the daemon")
	h := install(t, "qemu", `echo "$# $* $PWD $LC_ALL $NOTIFY_SOCKET$(cat)" >&2; exit 3`, 0o755)
	want := "run the hook " + h.Path + ": exit status 3: 4 web 1 started begin - / C <domain/>"
	if err := h.Started(t.Context(), "web 1", "<domain/>"); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if err := install(t, "silent", "exit 1", 0o755).Started(t.Context(), "g", ""); err == nil ||
		!strings.HasSuffix(err.Error(), "exit status 1") {
		t.Errorf("got %v, want only the exit status", err)
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if install(t, "late", "", 0o755).Started(ended, "g", "") == nil {
		t.Error("got no error after the end of the context")
	}
}

func TestHookMayLeaveAProcessRunning(t *testing.T) {
	useDir(t)
	h := install(t, "qemu", `while [ -e "$0" ]; do sleep 0.1; done &`, 0o755)
	check.Must(t, h.Started(t.Context(), "g", strings.Repeat("x", 1<<20)))
}

func TestHookThatSkipsReplicasMustHandleStarted(t *testing.T) {
	useDir(t)
	for script, want := range map[string]bool{
		`case $2 in started) forward ;; esac`:                        true,
		`case $2 in started | reconnect) forward ;; esac`:            true,
		`case $2/$3 in started/begin) forward ;; esac`:               true,
		`[ $2 = started ] && forward`:                                true,
		`if sys.argv[2] in ("started", "reconnect"):`:                true,
		"\x00started\x00":                                            true,
		`if [ "$2" = "start" ] || [ "$2" = "reconnect" ]; then`:      false,
		`case $2 in start) forward; logger "$1 has started" ;; esac`: false,
		`case $state in restarted) forward ;; esac`:                  false,
		`# case $2 in started)`:                                      false,
	} {
		install(t, "qemu", `grep -q 'state="waiting"' && exit 0`+"\n"+script, 0o755)
		if aware, _ := Split(); (len(aware) == 1) != want {
			t.Errorf("%q: got %d hooks that can follow a guest, want one: %t", script, len(aware), want)
		}
	}
}

func TestServiceRunsAHookInAUnitOfItsOwn(t *testing.T) {
	h := Hook{Path: "/hooks/qemu"}
	t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getppid()))
	if got := h.command(t.Context(), "$g").Args; !slices.Equal(got, []string{h.Path, "$g"}) {
		t.Errorf("got %q in the child of a service, want the hook itself", got)
	}

	t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getpid()))
	synctest.Test(t, func(t *testing.T) {
		for left, limit := range map[time.Duration]string{30 * time.Second: "30000ms", -time.Second: "1ms"} {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			got := strings.Join(h.command(ctx, "$a${b}", "-").Args, " ")
			cancel()
			want := "systemd-run --quiet --pipe --wait --collect --description=libvirt hook called by hamgr --setenv=LC_ALL=C " +
				"--property=KillMode=process --property=KillSignal=SIGKILL --property=RuntimeMaxSec=" + limit +
				" -- /hooks/qemu $$a$${b} -"
			if got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}

func TestHookWithoutADeadlineHasNoTimeLimit(t *testing.T) {
	t.Setenv("SYSTEMD_EXEC_PID", strconv.Itoa(os.Getpid()))
	if args := (Hook{Path: "/hook"}).command(t.Context()).Args; strings.Contains(strings.Join(args, " "), "RuntimeMaxSec") {
		t.Errorf("got %q, want no limit", args)
	}
}
