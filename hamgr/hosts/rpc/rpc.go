// Package rpc carries the requests of [hosts.Host] over the HTTP API. It derives the remote calls ([Over]) and the
// routes ([Routes]) from the types and tags of that struct's fields, so the two sides always agree.
package rpc

import (
	"context"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/hamgr/hamgr/hamgr/hosts"
)

// request is a field of hosts.Host that has a route tag.
type request struct {
	reflect.StructField
	method, path string
	args         []argument   // one for each parameter of the function
	result       reflect.Type // nil if the function returns only an error
	returnsError bool
}

// argument says where an argument goes in the HTTP request.
type argument struct {
	place place
	name  string // of the wildcard or the query parameter
}

type place int

const (
	asContext place = iota
	inPath
	inQuery
	inBody
)

var (
	wildcard = regexp.MustCompile(`\{(\w+)\}`)
	requests = parseTable()
)

// parseTable reads the fields of hosts.Host. A test checks that each field's signature matches its route.
func parseTable() (table []request) {
	for field := range reflect.TypeFor[hosts.Host]().Fields() {
		if route, ok := field.Tag.Lookup("route"); ok {
			table = append(table, parseRequest(field, route))
		}
	}
	return table
}

func parseRequest(field reflect.StructField, route string) request {
	q := request{StructField: field}
	pattern, query, _ := strings.Cut(route, "?")
	q.method, q.path, _ = strings.Cut(pattern, " ")
	if slices.Contains(slices.Collect(field.Type.Ins()), reflect.TypeFor[context.Context]()) {
		q.args = append(q.args, argument{place: asContext})
	}
	for _, match := range wildcard.FindAllStringSubmatch(q.path, -1) {
		q.args = append(q.args, argument{inPath, match[1]})
	}
	for name := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		q.args = append(q.args, argument{inQuery, name})
	}
	if len(q.args) < field.Type.NumIn() {
		q.args = append(q.args, argument{place: inBody})
	}
	for t := range field.Type.Outs() {
		if t == reflect.TypeFor[error]() {
			q.returnsError = true
		} else {
			q.result = t
		}
	}
	return q
}
