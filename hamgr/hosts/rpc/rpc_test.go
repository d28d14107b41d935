package rpc

import (
	"context"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/client"
	"github.com/hamgr/hamgr/hamgr/core"
	"github.com/hamgr/hamgr/hamgr/hosts"
	"github.com/hamgr/hamgr/hamgr/hosts/hoststest"
	"github.com/hamgr/hamgr/test/check"
)

// TestNewerNeeds checks that no field is lost when a leader relays a guest's needs between hosts of a higher level.
func TestNewerNeeds(t *testing.T) {
	const needs = `{"domain":"web1","later":true}`
	var asked []byte
	newer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked, _ = io.ReadAll(r.Body)
		if r.Method == http.MethodPost {
			fmt.Fprint(w, "[]")
			return
		}
		fmt.Fprint(w, needs)
	}))
	defer newer.Close()
	at := hosts.At(func(core.Node) hosts.Host { return Over(client.NewClient(newer.URL, nil)) })
	said, err := at.Needs(t.Context(), core.State{}, core.Protection{})
	if err == nil {
		_, err = at.Assess(t.Context(), core.Node{}, said)
	}
	if err != nil || string(asked) != needs {
		t.Errorf("got the request %s and the error %v, want %s", asked, err, needs)
	}
}

// serve starts an HTTP server for h. It returns a Host and a client for that server, and its log of requests.
func serve(t *testing.T, h hosts.Host) (hosts.Host, *client.Client, *[]string) {
	var received []string
	mux := http.NewServeMux()
	for _, route := range Routes(h) {
		mux.HandleFunc(route.Pattern, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			received = append(received, fmt.Sprintf("%s %s %s", r.Method, r.RequestURI, body))
			response, err := route.Handle(r, body)
			if err != nil {
				w.WriteHeader(apiv1.AsError(err).Status())
				response = map[string]any{"error": apiv1.AsError(err)}
			}
			if octets, ok := response.(apiv1.Octets); ok {
				w.Write(octets)
				return
			}
			json.NewEncoder(w).Encode(response)
		})
	}

	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	c := client.NewClient(server.URL, nil)
	return Over(c), c, &received
}

// sample returns a value of type typ that is not zero, if the type is simple enough.
func sample(t *testing.T, typ reflect.Type) reflect.Value {
	v := reflect.New(typ).Elem()
	switch typ.Kind() {
	case reflect.Interface:
		v.Set(reflect.ValueOf(t.Context()))
	case reflect.String:
		v.SetString("web 1/?&ä{name}")
	case reflect.Uint8, reflect.Uint64:
		v.SetUint(7)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(typ, 0, 2))
		if !typ.Elem().Implements(reflect.TypeFor[encoding.TextMarshaler]()) { // Such a type may reject the sample.
			v.Set(reflect.Append(v, sample(t, typ.Elem()), sample(t, typ.Elem())))
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() && field.Type.Kind() == reflect.String {
				value.Set(sample(t, field.Type))
			}
		}
	}
	return v
}

// asJSON encodes the values that are neither contexts nor errors.
func asJSON(t *testing.T, values []reflect.Value) string {
	var list []any
	for _, v := range values {
		switch v.Interface().(type) {
		case context.Context, error, nil:
		default:
			list = append(list, v.Interface())
		}
	}
	text, err := json.Marshal(list)
	check.Must(t, err)
	return string(text)
}

// TestEveryRequestSurvivesARemoteCall covers new rows of the table without any change to this test.
func TestEveryRequestSurvivesARemoteCall(t *testing.T) {
	for _, q := range requests {
		t.Run(q.Name, func(t *testing.T) {
			if len(q.Args) != q.Type.NumIn() {
				t.Fatalf("got %d parameters, want %d for the route %q", q.Type.NumIn(), len(q.Args), q.Tag.Get("route"))
			}
			if timeout, ok := q.Tag.Lookup("timeout"); ok {
				_, err := time.ParseDuration(timeout)
				check.Must(t, err)
			}
			var args, results []reflect.Value
			for typ := range q.Type.Ins() {
				args = append(args, sample(t, typ))
			}
			if q.Result != nil {
				results = append(results, sample(t, q.Result))
			}
			if q.ReturnsError {
				results = append(results, reflect.Zero(reflect.TypeFor[error]()))
			}
			var local hosts.Host
			var received atomic.Value
			reflect.ValueOf(&local).Elem().FieldByIndex(q.Index).Set(
				reflect.MakeFunc(q.Type, func(args []reflect.Value) []reflect.Value {
					received.Store(asJSON(t, args))
					return results
				}))
			remote, _, _ := serve(t, local)
			call := reflect.ValueOf(remote).FieldByIndex(q.Index)

			// A request without a context has a short timeout, which can expire on a busy machine.
			got, want := "", asJSON(t, results)
			check.Until(t, "the results arrive", func() bool {
				got = asJSON(t, call.Call(args))
				return q.TakesContext || got == want && received.Load() != nil
			})
			if got != want {
				t.Errorf("got the results %s, want %s", got, want)
			}
			if got, want := received.Load(), asJSON(t, args); got != want {
				t.Errorf("got the arguments %s, want %s", got, want)
			}
		})
	}
}

// TestWireFormat pins the HTTP requests that released versions understand.
func TestWireFormat(t *testing.T) {
	ctx := t.Context()
	h, _, received := serve(t, hosts.Failing(apiv1.ErrNoDomain))
	if _, err := h.Domain(ctx, "web 1", 7); !errors.Is(err, apiv1.ErrNoDomain) {
		t.Errorf("got the error %v, want %v", err, apiv1.ErrNoDomain)
	}

	h.Domain(ctx, "web1", 0)
	h.Paths(ctx, []string{"h2", "h3"})
	h.Paths(ctx, nil)
	h.SnapshotReplica(ctx, "web1", 3)
	h.Inform(ctx, "fw1", 4)
	h.Follow(ctx, "web1", apiv1.GuestChange{Generation: 5})
	h.MeetFunction(ctx, "nat", apiv1.FunctionMeeting{Generation: 6, Certificate: "c"})
	want := []string{
		"GET /v1/agent/domains/web%201?index=7 null",
		"GET /v1/agent/domains/web1 null",
		"GET /v1/agent/paths?to=h2&to=h3 null",
		"GET /v1/agent/paths null",
		"POST /v1/agent/domains/web1/replica/snapshots?generation=3 null",
		"POST /v1/agent/domains/fw1/flows?version=4 null",
		`POST /v1/agent/domains/web1/replica {"generation":5,"xml":""}`,
		`POST /v1/agent/functions/nat/meet {"generation":6,"certificate":"c"}`,
	}

	if !slices.Equal(*received, want) {
		t.Errorf("got the requests %q, want %q", *received, want)
	}
}

func TestBadArgumentsAreRejected(t *testing.T) {
	_, c, _ := serve(t, hoststest.Local())
	for path, body := range map[string]any{
		"/v1/agent/domains/fw1/flows?version=-1": nil,
		"/v1/agent/domains/web1/replica":         "not an object",
	} {
		err := c.Do(t.Context(), http.MethodPost, path, body, nil)
		if got := apiv1.AsError(err).Code; got != apiv1.CodeBadRequest {
			t.Errorf("%s: got the code %s (%v), want %s", path, got, err, apiv1.CodeBadRequest)
		}
	}
}
