package main

import (
	"go/types"
	"strings"
)

// text formats a type without the names of parameters. It omits the package of hamgr's own types, so that they can
// move.
func text(t types.Type) string {
	if f, ok := t.(*types.Signature); ok && f.TypeParams().Len() == 0 { // a type parameter belongs to one function
		t = types.NewSignatureType(nil, nil, nil, nameless(f.Params()), nameless(f.Results()), f.Variadic())
	}
	return types.TypeString(t, func(p *types.Package) string {
		if strings.HasPrefix(p.Path(), module+"/") {
			return ""
		}
		return p.Name()
	})
}

func nameless(list *types.Tuple) *types.Tuple {
	var out []*types.Var
	for v := range list.Variables() {
		out = append(out, types.NewParam(0, nil, "", v.Type()))
	}
	return types.NewTuple(out...)
}
