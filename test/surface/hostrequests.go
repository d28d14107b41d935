package main

import (
	"fmt"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// hostRequests lists the routes that are derived from the fields of hosts.Host, and adds their rows to the reference.
func (l *list) hostRequests() {
	table := l.pkg("hamgr/hosts").Scope().Lookup("Host").Type().Underlying().(*types.Struct)
	for i := range table.NumFields() {
		if route, ok := reflect.StructTag(table.Tag(i)).Lookup("route"); ok {
			l.hostRequest(table.Field(i), route)
		}
	}
}

// hostRequest assigns the function's parameters to the route in the same way as package rpc.
func (l *list) hostRequest(field *types.Var, route string) {
	pattern, query, _ := strings.Cut(route, "?")
	l.add("route %s", pattern)
	signature := field.Type().(*types.Signature)
	params := slices.DeleteFunc(slices.Collect(signature.Params().Variables()), func(v *types.Var) bool {
		return v.Type().String() == "context.Context"
	})[len(pathParameter.FindAllString(pattern, -1)):]

	// The first sentence of the comment is the summary. A later one that mentions a query parameter describes it.
	comment := strings.TrimPrefix(l.comment(field.Pos()), field.Name()+" ")
	sentences := strings.Split(strings.TrimSuffix(comment, "."), ". ")
	summary, details, parameters := sentences[0], sentences[1:], ""
	for name := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		mention := regexp.MustCompile(`\b` + params[0].Name() + `\b`)
		value := map[string]string{"uint64": "=N", "string": "=NAME", "[]string": "=NAME"}[params[0].Type().String()]
		parameters += " ?" + name + value + ":"
		if i := slices.IndexFunc(details, mention.MatchString); i >= 0 {
			parameters += " " + mention.ReplaceAllString(details[i], name) + "."
			details = slices.Delete(details, i, i+1)
		} else {
			parameters += " See the description of the operation."
		}
		params = params[1:]
	}

	shapes := "nothing"
	if result := signature.Results().At(0).Type(); result.String() != "error" {
		l.json("answer "+pattern, "", result)
		shapes = l.spell(result)
	}
	if len(params) > 0 {
		l.json("request "+pattern, "", params[0].Type())
		shapes = l.spell(params[0].Type()) + " -> " + shapes
	}
	text := strings.Join(append([]string{summary}, details...), ". ")
	if text != "" { // An empty summary is reported when the reference is generated.
		text = strings.ToUpper(text[:1]) + text[1:]
	}
	does := fmt.Sprintf("%s: %s.%s", shapes, text, parameters)
	l.rows = append(l.rows, routeRow{pattern, "root", does})
}

// spell returns a name by which a route's description can refer to typ.
func (t *tree) spell(typ types.Type) string {
	name := types.TypeString(typ, (*types.Package).Name)
	if name == "apiv1.Octets" {
		return "octets"
	}
	t.spelled[name] = typ
	return name
}
