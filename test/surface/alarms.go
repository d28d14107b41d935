package main

import (
	"go/constant"
	"go/types"
	"slices"
	"time"

	"github.com/hamgr/hamgr/hamgr/alarm"
	"github.com/hamgr/hamgr/hamgr/core"
)

// alarms lists the alarm that hamgr sends to a monitoring system for each kind of event.
func (l *list) alarms() {
	i := slices.IndexFunc(l.packages, func(s *source) bool { return s.Path() == module+"/hamgr/core" })
	scope := l.packages[i].Scope()
	kind := scope.Lookup("Kind").Type()
	for _, name := range scope.Names() {
		c, ok := scope.Lookup(name).(*types.Const)
		if !ok || !types.Identical(c.Type(), kind) {
			continue
		}
		e := core.Event{
			Index: 1, Time: time.Now(), Kind: core.Kind(constant.StringVal(c.Val())), Domain: "d", Node: "n",
			Target: "t", Generation: 1, Cause: "c", GuestEnded: true,
		}
		for _, hostDown := range []bool{false, e.Kind == core.FailOver} {
			e.HostDown = hostDown
			if a, ok := alarm.From(e); ok {
				l.alarm(e, a)
			}
		}
	}
}

func (l *list) alarm(e core.Event, a alarm.Alarm) {
	l.add("alarm %s after %s: %s, %s", a.Type, e.Kind, a.Details["status"], a.Details["severity"])
	for key := range a.Details {
		l.add("alarm %s .details.%s", a.Type, key)
	}
}
