package cluster

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
)

const (
	defaultRelayAddress = "127.0.0.1:12345"
	maxRelayBody        = 1 << 20 // bytes
)

func (a *app) relayEvents() *cobra.Command {
	var listen string
	c := &cobra.Command{
		Use: "relay", Short: "Forward events from monitors that have no client certificate", Args: cobra.NoArgs,
		Long: `Forward events over plain HTTP from local monitors, such as OPNFV Doctor's, until you press Ctrl-C.
Configure the printed URL as their inspector. They must run as root or as your user.`,
		Example: "  hamgr-client monitor relay",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ln, err := command.ListenLocal(listen, defaultRelayAddress, apiv1.Failure(apiv1.CodeBadRequest,
				"run hamgr-client monitor relay where the monitor runs",
				"anybody on the network of %s could report hosts", listen))
			if err != nil {
				return err
			}
			url := "http://" + ln.Addr().String()
			if err := a.Printf(map[string]string{"url": url}, "%s\nPress Ctrl-C to stop.\n", url); err != nil {
				return err
			}
			relay := a.relay()
			m := http.NewServeMux()
			m.HandleFunc("PUT /events", relay)
			m.HandleFunc("POST /events", relay)
			return a.ServeLocal(cmd.Context(), ln, "monitor relay", http.NewCrossOriginProtection().Handler(m))
		},
	}

	c.Flags().StringVar(&listen, "listen", defaultRelayAddress,
		"loopback address and port to listen on; port 0 selects a free port")
	return c
}

// relay returns a handler that forwards events to the cluster. It also logs each result, because many monitors ignore
// the response.
func (a *app) relay() http.HandlerFunc {
	logger := log.New(a.ErrOut, "", log.LstdFlags)
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		results, err := a.forwardEvents(r.Context(), http.MaxBytesReader(w, r.Body, maxRelayBody))
		if err != nil {
			e := apiv1.AsError(err)
			logger.Println(e)
			w.WriteHeader(e.Status())
			_ = json.NewEncoder(w).Encode(map[string]any{"error": e})
			return
		}

		for _, x := range results {
			logger.Println(describeEventResult(x))
		}
		_ = json.NewEncoder(w).Encode(results)
	}
}

// forwardEvents sends the events in a request's body to the cluster, and returns what it did about each.
func (a *app) forwardEvents(ctx context.Context, body io.Reader) ([]apiv1.HostEventResult, error) {
	in, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	if !json.Valid(in) {
		return nil, apiv1.Failure(apiv1.CodeBadRequest, "", "the events are not JSON: %.80q", in)
	}
	return a.postEvents(ctx, json.RawMessage(in))
}
