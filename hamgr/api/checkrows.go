package api

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/apiv1/finding"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/internal/shell"
	"github.com/hamgr/hamgr/internal/unbuffered"
)

// rows returns one result for each finding, each difference and each device that slows the checkpoints down.
func (a *admission) rows(ctx context.Context, refusal error) (rows []apiv1.CheckResult) {
	add := func(name string, ok bool, detail, advice string) {
		rows = append(rows, apiv1.CheckResult{Name: name, OK: ok, Detail: detail, Advice: advice})
	}
	info, node, name := a.info, a.p.Primary, shell.Arg(a.p.Domain)

	blockers := info.Found().Checkpoints
	// Otherwise the refusal only repeats the blockers, which are those of the modes with checkpoints.
	if refusal != nil && (len(blockers) == 0 || a.p.Mode == core.ModeRestart) {
		if e := apiv1.AsError(refusal); e.Accept == "" { // Each risk has a row of its own.
			add("protection", false, e.Message, e.Advice)
		}
	}
	// They only rule out the other modes.
	harmless := a.p.Mode == core.ModeRestart && len(info.Found().Restart) == 0
	for _, f := range blockers {
		add("protection", harmless, f.Message, cmp.Or(f.Advice, "see hamgr protect --help"))
	}

	rows = append(rows, a.riskRows()...)
	hasRiskRow := slices.ContainsFunc(a.risks(), func(f finding.Finding) bool { return f.Code == core.RiskLocalNetwork })
	if len(info.OwnNetworks) > 0 && !hasRiskRow {
		add("network", true,
			"a failover drops connections through the libvirt network "+strings.Join(info.OwnNetworks, ", "),
			"attach the guest to a bridge to keep them")
	}

	for _, f := range a.warnings() {
		add("protection", true, f.Message, cmp.Or(f.Advice, "see hamgr protect --help"))
	}
	for _, w := range unbuffered.Warnings(a.p.Unbuffered) {
		add("unbuffered", true, w.Text, w.Advice)
	}
	for _, d := range a.differences(ctx) {
		rows = append(rows, apiv1.CheckResult{
			Name: "differs: " + d.Code, OK: true, Detail: d.Effect, Advice: d.Advice, Note: !d.Warning,
		})
	}

	for _, d := range info.SlowDevices {
		add(d.Name, true, d.Cost, d.Better)
	}
	if len(info.SlowDevices) > 0 {
		advice := "run hamgr tune " + name + " to preview the changes"
		if t, err := a.host(node).Tune(ctx, a.p.Domain, nil); err != nil {
			add("pauses", true, "cannot tell what other devices would gain: "+err.Error(), advice)
		} else if t.Gain != "" {
			add("pauses", true, t.Gain, advice)
		}
	}

	if len(blockers)+len(info.SlowDevices) > 0 {
		add("definition", true,
			"changes made with virsh edit "+name+" on "+node+" take effect at the next start",
			"after editing, shut the guest down and start it")
	}
	return rows
}
