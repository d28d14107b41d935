package api

import (
	"cmp"
	"slices"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/core"
)

// differencesIn returns the differences of a guest that apply in a mode. An empty mode means the default.
func differencesIn(mode core.Mode, info apiv1.DomainInfo) []apiv1.Difference {
	return slices.DeleteFunc(slices.Clone(info.Differences), func(d apiv1.Difference) bool {
		return !slices.Contains(d.Modes, string(cmp.Or(mode, core.Buffer)))
	})
}

// differenceRows returns differencesIn as results of hamgr check.
func differenceRows(mode core.Mode, info apiv1.DomainInfo) (rows []apiv1.CheckResult) {
	for _, d := range differencesIn(mode, info) {
		rows = append(rows, apiv1.CheckResult{
			Name: "differs: " + d.Code, OK: true, Detail: d.Effect, Advice: d.Advice, Note: !d.Warning,
		})
	}
	return rows
}
