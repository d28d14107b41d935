package primary

import (
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/core"
)

func TestEachChangeOfAnOrderIsNoticed(t *testing.T) {
	for name, change := range map[string]func(*core.Protection){
		"generation":  func(p *core.Protection) { p.Generation++ },
		"phase":       func(p *core.Protection) { p.Phase = core.Solo },
		"move":        func(p *core.Protection) { p.Moving = true },
		"failed move": func(p *core.Protection) { p.MoveFailedAt = time.Now() },
		"mode":        func(p *core.Protection) { p.Mode = core.Checkpoint },
		"epoch":       func(p *core.Protection) { p.Epoch = time.Second },
		"unbuffered":  func(p *core.Protection) { p.Unbuffered = []string{"bfd"} },
		"bypass":      func(p *core.Protection) { p.Bypass.Closing = 1 },
		"provisional": func(p *core.Protection) { p.Provisional = true },
	} {
		var before, after core.Protection
		change(&after)
		if sameOrder(&before, &after) || !sameOrder(new(after), &after) {
			t.Errorf("%s: want the changed order to equal only its copy", name)
		}
	}
}
