package member

import (
	"errors"
	"io"
	"os"
	"testing"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/internal/safepath"
	"github.com/hamgr/hamgr/test/check"
)

func TestPlantedDirectoryGetsNoKeysAndNoWitness(t *testing.T) {
	check.NeedRoot(t)
	dir := t.TempDir()
	link := dir + "/link"
	check.Must(t, errors.Join(os.Symlink(dir, link), os.Lchown(link, 65534, 65534)))

	check.Must(t, CheckNotMember(config.Config{Identity: dir, DataDir: dir}))
	if err := CheckNotMember(config.Config{Identity: link, DataDir: dir}); !errors.Is(err, safepath.ErrPlanted) {
		t.Errorf("got %v for the keys, want ErrPlanted", err)
	}

	for data, planted := range map[string]bool{dir: false, link: true} {
		witness := Witness(new(command.App))
		witness.SetArgs([]string{"--data", data, "--config", dir + "/none.yaml"})
		witness.SetOut(io.Discard)
		witness.SetErr(io.Discard)
		if err := witness.ExecuteContext(t.Context()); err == nil || errors.Is(err, safepath.ErrPlanted) != planted {
			t.Errorf("%s: got %v, want ErrPlanted: %t", data, err, planted)
		}
	}
}
