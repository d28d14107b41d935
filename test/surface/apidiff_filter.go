package main

import (
	"cmp"
	"go/types"
	"regexp"
	"strings"
)

// harmless matches apidiff's messages about the test infrastructure, and about constants that contain a sentence.
var harmless = regexp.MustCompile(`^(\.|package ` + module + `)/test/|: value changed from "[^" ]+ [^" ]+ `)

// aliases maps the full name of every type to the full name of the type that it denotes.
func (t *tree) aliases() map[string]string {
	all := map[string]string{}
	for _, s := range t.packages {
		for _, name := range s.Scope().Names() {
			if o, ok := s.Scope().Lookup(name).(*types.TypeName); ok {
				all[s.Path()+"."+name] = types.Unalias(o.Type()).String()
			}
		}
	}
	return all
}

var (
	typeChange = regexp.MustCompile(`^\.(/[^.]+)\.\S+: changed from (.+) to (.+)$`)
	typeName   = regexp.MustCompile(`\w[\w./-]*`)
)

// breaks filters apidiff's report. apidiff mistakes a type that has moved behind an alias for a different type, and
// does not look inside it. TestNothingIsGone checks the fields and methods of such types.
func breaks(report string, aliases map[string]string) (list []string) {
	resolve := func(pkg, text string) string {
		return typeName.ReplaceAllStringFunc(text, func(name string) string {
			return cmp.Or(aliases[name], aliases[module+pkg+"."+name], name)
		})
	}
	for line := range strings.Lines(report) {
		line, isChange := strings.CutPrefix(strings.TrimSpace(line), "- ")
		m := typeChange.FindStringSubmatch(line)
		moved := m != nil && resolve(m[1], m[2]) == resolve(m[1], m[3])
		if isChange && !moved && !harmless.MatchString(line) {
			list = append(list, line)
		}
	}
	return list
}
