package hostcall

import (
	"context"
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
)

// Client is the part of *client.Client that Connect uses.
type Client interface {
	DisksHere(ctx context.Context, name string, q *apiv1.DisksRequest) (apiv1.GuestDisks, error)
	Do(ctx context.Context, method, path string, in, out any) error
	MoveDisksHere(ctx context.Context, name string, q apiv1.DiskMoveRequest) (apiv1.DiskMove, error)
	ReadSnapshot(ctx context.Context, node, id string, q apiv1.SnapshotRead) (apiv1.Octets, error)
	Rehearse(ctx context.Context, name string, q apiv1.RehearsalRequest) (apiv1.Rehearsal, error)
	SnapshotHere(ctx context.Context, name string, q apiv1.SnapshotRequest) (apiv1.Snapshot, error)
	TuneHere(ctx context.Context, name string, q *apiv1.TuneRequest) (apiv1.Tuning, error)
}

// Connect makes the requests of host, a *hosts.Host, call the node that c talks to. table is the result of Parse.
func Connect(host any, table []Request, c Client) {
	h := reflect.ValueOf(host).Elem()
	for _, q := range table {
		call := func(args []reflect.Value) []reflect.Value { return q.call(c, args) }
		h.FieldByIndex(q.Index).Set(reflect.MakeFunc(q.Type, call))
	}

	// These requests use the routes for users, or have a wire format of their own.
	p := placement{c}
	for name, call := range map[string]any{
		"Tune": c.TuneHere, "Disks": c.DisksHere, "MoveDisks": c.MoveDisksHere,
		"Snapshot": c.SnapshotHere, "Rehearse": c.Rehearse,
		"Needs": p.Needs, "Assess": p.Assess,
		"ReadSnapshot": func(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
			return c.ReadSnapshot(ctx, "", id, q)
		},
	} {
		h.FieldByName(name).Set(reflect.ValueOf(call))
	}
}

// call sends the request. args and the results are those of the function in hosts.Host.
func (q Request) call(c Client, args []reflect.Value) (results []reflect.Value) {
	ctx, cancel := q.context(args)
	defer cancel()
	var response any
	if q.Result != nil {
		pointer := reflect.New(q.Result)
		response = pointer.Interface()
		results = append(results, pointer.Elem())
	}
	target, body := q.encode(args)
	err := c.Do(ctx, q.Method, target, body, response)
	if q.ReturnsError {
		results = append(results, reflect.ValueOf(&err).Elem())
	}
	return results
}

// context returns the caller's context, or one with the request's timeout if the function takes none.
func (q Request) context(args []reflect.Value) (context.Context, context.CancelFunc) {
	if q.TakesContext {
		return context.WithCancel(args[0].Interface().(context.Context))
	}
	timeout, err := time.ParseDuration(q.Tag.Get("timeout"))
	if err != nil {
		timeout = QuickTimeout
	}
	return context.WithTimeout(context.Background(), timeout)
}

// encode returns the path with its query, and the body. Query parameters with zero values are omitted.
func (q Request) encode(args []reflect.Value) (target string, body any) {
	target, query := q.Path, url.Values{}
	for i, arg := range q.Args {
		switch value := args[i]; {
		case arg.place == inPath:
			target = strings.Replace(target, "{"+arg.name+"}", url.PathEscape(value.String()), 1)
		case arg.place == inQuery && value.Kind() == reflect.Slice:
			query[arg.name] = value.Interface().([]string)
		case arg.place == inQuery && !value.IsZero():
			query.Set(arg.name, fmt.Sprint(value))
		case arg.place == inBody:
			body = value.Interface()
		}
	}
	return strings.TrimSuffix(target+"?"+query.Encode(), "?"), body
}

// QuickTimeout limits a call that has neither a context nor a timeout tag.
const QuickTimeout = 300 * time.Millisecond
