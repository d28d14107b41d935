package shell

import (
	"os/exec"
	"testing"
)

// TestArg checks that a shell expands the quoted argument to the original name.
func TestArg(t *testing.T) {
	for name, want := range map[string]string{
		"web1": "web1", "web.": "web.", "Büro": "Büro", "50%": "50%", "R&D": "'R&D'", "a b": "'a b'",
		"it's": `'it'\''s'`, `a"b\c`: `'a"b\c'`,
		"#1": "'#1'", "$(id)": "'$(id)'", "~": "'~'", "*?": "'*?'", "-web": "-- -web", "--a b": "-- '--a b'", "": "''",
	} {
		got := Arg(name)
		if got != want {
			t.Errorf("%q: %s, want %s", name, got, want)
		}
		out, err := exec.Command("sh",
			"-c", `last() { [ "$1" != -- ] || shift; printf %s "$1"; }; last `+got).CombinedOutput()
		if err != nil || string(out) != name {
			t.Errorf("%q: a shell makes %q of it, %v", name, out, err)
		}
	}
}

// TestGuest covers numeric names: "virsh destroy 7" stops the guest with the ID 7, whatever its name is.
func TestGuest(t *testing.T) {
	for name, want := range map[string]string{"7": "fa634761", "7a": "7a", "R&D": "'R&D'"} {
		if got := Guest(name, "fa634761"); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
