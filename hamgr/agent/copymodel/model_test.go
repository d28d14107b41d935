package copymodel

import (
	"flag"
	"log"
	"log/slog"
	"testing"

	"pgregory.net/rapid"

	"github.com/hamgr/hamgr/test/check"
	"github.com/hamgr/hamgr/test/faultfs"
)

func TestMain(m *testing.M) {
	if err := faultfs.Isolate(); err != nil {
		log.Fatal(err)
	}
	m.Run()
}

func TestModel(t *testing.T) { checkPlans(t, drawPlan, "200", "1") }

func TestModelWithOwnImages(t *testing.T) { checkPlans(t, drawOwnPlan, "60", "1") }

func TestModelWithReturns(t *testing.T) { checkPlans(t, drawReturnPlan, "60", "1") }

// checkPlans runs random plans. The flags of rapid override the arguments, and the seed 0 is a fresh one.
func checkPlans(t *testing.T, draw func(*rapid.T) plan, count, seed string) {
	m := machineFor(t)
	defaults := map[string]string{"rapid.checks": count, "rapid.seed": seed, "rapid.nofailfile": "true"}
	flag.Visit(func(given *flag.Flag) { delete(defaults, given.Name) })
	for name, value := range defaults {
		check.Must(t, flag.Lookup(name).Value.Set(value))
	}
	plans := rapid.Custom(draw)
	rapid.Check(t, func(r *rapid.T) {
		p := plans.Draw(r, "plan")
		if err := m.run(t, p, slog.DiscardHandler); err != nil {
			r.Fatalf("%v\n%v", err, p)
		}
	})
}
