// Package hostcall turns the fields of hosts.Host into HTTP requests, and back. It is separate from package rpc so that
// package hosts can use it too, and therefore imports neither.
package hostcall

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// QuickTimeout limits a call that has neither a context nor a timeout tag.
const QuickTimeout = 300 * time.Millisecond

// Request is a field of hosts.Host that has a route tag.
type Request struct {
	reflect.StructField
	Method, Path string
	Args         []argument   // one for each parameter of the function
	Result       reflect.Type // nil if the function returns only an error
	ReturnsError bool
	TakesContext bool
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

var wildcard = regexp.MustCompile(`\{(\w+)\}`)

// Parse reads the fields of Host. A test checks that each field's signature matches its route.
func Parse[Host any]() (table []Request) {
	for field := range reflect.TypeFor[Host]().Fields() {
		if route, ok := field.Tag.Lookup("route"); ok {
			table = append(table, parseRequest(field, route))
		}
	}
	return table
}

func parseRequest(field reflect.StructField, route string) Request {
	q := Request{StructField: field}
	pattern, query, _ := strings.Cut(route, "?")
	q.Method, q.Path, _ = strings.Cut(pattern, " ")
	if slices.Contains(slices.Collect(field.Type.Ins()), reflect.TypeFor[context.Context]()) {
		q.TakesContext, q.Args = true, []argument{{place: asContext}}
	}

	for _, match := range wildcard.FindAllStringSubmatch(q.Path, -1) {
		q.Args = append(q.Args, argument{inPath, match[1]})
	}
	for name := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' }) {
		q.Args = append(q.Args, argument{inQuery, name})
	}

	if len(q.Args) < field.Type.NumIn() {
		q.Args = append(q.Args, argument{place: inBody})
	}
	for t := range field.Type.Outs() {
		if t == reflect.TypeFor[error]() {
			q.ReturnsError = true
		} else {
			q.Result = t
		}
	}
	return q
}

// Serve decodes the arguments and calls function with them.
func (q Request) Serve(function reflect.Value, r *http.Request, body json.RawMessage) (response any, err error) {
	args := make([]reflect.Value, len(q.Args))
	for i, arg := range q.Args {
		args[i] = reflect.New(q.Type.In(i)).Elem()
		if err := arg.decode(args[i], r, body); err != nil {
			return nil, err
		}
	}
	results := function.Call(args)
	if q.Result != nil {
		response = results[0].Interface()
	}
	if q.ReturnsError {
		err, _ = results[len(results)-1].Interface().(error)
	}
	return response, err
}

// decode sets value to the argument's part of the HTTP request.
func (a argument) decode(value reflect.Value, r *http.Request, body json.RawMessage) error {
	switch a.place {
	case asContext:
		value.Set(reflect.ValueOf(r.Context()))
	case inPath:
		value.SetString(r.PathValue(a.name))
	case inQuery:
		return a.decodeQuery(value, r.URL.Query())
	case inBody:
		if err := json.Unmarshal(body, value.Addr().Interface()); err != nil {
			return apiv1.Failure(apiv1.CodeBadRequest, "", "invalid request: %v", err)
		}
	}
	return nil
}

// decodeQuery leaves value zero if the parameter is absent. A bool is true if it is present, whatever its value.
func (a argument) decodeQuery(value reflect.Value, query url.Values) error {
	switch value.Kind() {
	case reflect.Bool:
		value.SetBool(query.Has(a.name))
	case reflect.Slice:
		value.Set(reflect.ValueOf(query[a.name]))
	case reflect.Uint64:
		n, err := strconv.ParseUint(cmp.Or(query.Get(a.name), "0"), 10, 64)
		if err != nil {
			return apiv1.Failure(apiv1.CodeBadRequest, "use a non-negative integer",
				"%s=%.80s is not a number", a.name, query.Get(a.name))
		}
		value.SetUint(n)
	default:
		value.SetString(query.Get(a.name))
	}
	return nil
}
