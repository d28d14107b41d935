package main

import (
	"errors"
	"fmt"
	"go/constant"
	"go/types"
	"slices"
)

func (l *list) waitingPage() (string, error) {
	m := newMarkdown("Reasons for waiting")
	m.block("`hamgr explain GUEST` says why a guest is not failed over, started, moved or given a replica. With `-o json`,\n" +
		"`wait.code` is one of these codes. [During an outage](../outage.md) says what to do.")
	scope := l.pkg("hamgr/core").Scope()
	var rows [][]string
	var errs []error
	for _, name := range scope.Names() {
		c, ok := scope.Lookup(name).(*types.Const)
		if !ok || !types.Identical(c.Type(), scope.Lookup("WaitCode").Type()) {
			continue
		}
		meaning := l.comment(c.Pos())
		if meaning == "" {
			errs = append(errs, fmt.Errorf("core.%s needs a comment that says what it means", name))
		}
		rows = append(rows, []string{"`" + constant.StringVal(c.Val()) + "`", escape(meaning)})
	}
	slices.SortFunc(rows, slices.Compare)
	m.table([]string{"Code", "Meaning"}, rows)
	return m.String(), errors.Join(errs...)
}
