package rpc

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/hosts"
)

// unavailable supplies the requests that can only be made on the local node.
var unavailable = hosts.Local()

// Over returns a Host that sends its requests to the node that c talks to.
func Over(c *client.Client) hosts.Host {
	h := unavailable
	for _, q := range requests {
		call := func(args []reflect.Value) []reflect.Value { return q.call(c, args) }
		reflect.ValueOf(&h).Elem().FieldByIndex(q.Index).Set(reflect.MakeFunc(q.Type, call))
	}

	// The remaining requests use the routes for users, or have a wire format of their own.
	h.Tune, h.Disks, h.MoveDisks = c.TuneHere, c.DisksHere, c.MoveDisksHere
	h.Snapshot, h.Rehearse, h.Verify = c.SnapshotHere, c.Rehearse, c.Verify
	h.ReadSnapshot = func(ctx context.Context, id string, q apiv1.SnapshotRead) (apiv1.Octets, error) {
		return c.ReadSnapshot(ctx, "", id, q)
	}
	return h.With(placement{c})
}

// call sends the request. args and the results are those of the function in hosts.Host.
func (q request) call(c *client.Client, args []reflect.Value) (results []reflect.Value) {
	ctx, cancel := q.context(args)
	defer cancel()
	var response any
	if q.result != nil {
		pointer := reflect.New(q.result)
		response = pointer.Interface()
		results = append(results, pointer.Elem())
	}
	target, body := q.encode(args)
	err := c.Do(ctx, q.method, target, body, response)
	if q.returnsError {
		results = append(results, reflect.ValueOf(&err).Elem())
	}
	return results
}

// context returns the caller's context, or one with the request's timeout if the function takes none.
func (q request) context(args []reflect.Value) (context.Context, context.CancelFunc) {
	if len(args) > 0 && q.args[0].place == asContext {
		return context.WithCancel(args[0].Interface().(context.Context))
	}
	timeout, err := time.ParseDuration(q.Tag.Get("timeout"))
	if err != nil {
		timeout = hosts.QuickTimeout
	}
	return context.WithTimeout(context.Background(), timeout)
}

// encode returns the path with its query, and the body. Query parameters with zero values are omitted.
func (q request) encode(args []reflect.Value) (target string, body any) {
	target, query := q.path, url.Values{}
	for i, arg := range q.args {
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

// placement implements the requests that find a backup host. They pass a guest's requirements on as raw JSON, so that
// an older leader drops no fields between two newer hosts.
type placement struct{ client *client.Client }

// Needs implements hosts.Host.Needs.
func (p placement) Needs(ctx context.Context, name string, copyShared bool) (g apiv1.GuestNeeds, err error) {
	path := "/v1/agent/domains/" + url.PathEscape(name) + "/needs"
	if copyShared {
		path += "?copy-shared"
	}
	if err := p.client.Do(ctx, http.MethodGet, path, nil, &g.Sent); err != nil {
		return g, err
	}
	err = json.Unmarshal(g.Sent, &g)
	return g, err
}

// CanTake implements hosts.Host.CanTake.
func (p placement) CanTake(ctx context.Context, g apiv1.GuestNeeds) error {
	_, err := p.Differences(ctx, g)
	return err
}

// Differences implements hosts.Host.Differences.
func (p placement) Differences(ctx context.Context, g apiv1.GuestNeeds) (list []string, err error) {
	path, needs := "/v1/agent/backup-check", any(g)
	if g.Try {
		path += "?try"
	}
	if g.Sent != nil {
		needs = g.Sent
	}
	var response json.RawMessage
	err = p.client.Do(ctx, http.MethodPost, path, needs, &response)
	_ = json.Unmarshal(response, &list) // The first release responds with {}, which means no differences.
	return list, err
}
