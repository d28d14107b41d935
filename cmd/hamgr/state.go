package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hamgr/hamgr/cmd/internal/command"
	"github.com/hamgr/hamgr/hamgr/apiv1"
	"github.com/hamgr/hamgr/hamgr/cluster/saved"
	"github.com/hamgr/hamgr/hamgr/config"
	"github.com/hamgr/hamgr/hamgr/serve"
)

func (a *app) state() *cobra.Command {
	return command.Group(&cobra.Command{Use: "state", Short: "Save and restore the cluster state"},
		a.saveState(), a.restoreState())
}

func (a *app) saveState() *cobra.Command {
	var dir, path string
	c := &cobra.Command{
		Use: "save <file>", Short: "Save the cluster state to a file", Args: cobra.ExactArgs(1),
		Long: `Save the cluster state to a file (- for standard output). It contains guest definitions with their
secrets, so only its owner can read it.

If most managers have lost their Raft logs, stop hamgr on one that has its log, and use --data. If hosts are permanently
lost, keep hamgr running and use hamgr cluster recover.`,
		Example: "  hamgr state save /var/backups/hamgr.json\n  hamgr state save - | gpg -e -r ops > hamgr.json.gpg",
		RunE: func(cmd *cobra.Command, args []string) error {
			get := a.agreed
			if dir != "" {
				get = func(context.Context) (saved.State, error) { return stoppedState(dir, path) }
			}
			s, err := get(cmd.Context())
			if err != nil {
				return err
			}
			data, err := saved.Encode(s)
			if err != nil {
				return err
			}
			if args[0] == "-" {
				_, err = a.Stdout().Write(data)
				return err
			}
			if err := saved.Write(args[0], data); err != nil {
				return err
			}
			said := map[string]any{"file": args[0], "cluster": s.Cluster, "index": s.Index, "protections": len(s.State.Protections)}
			return a.Printf(said, "Saved the state of cluster %s to %s (index %d, protected guests: %d)\n",
				s.Cluster, args[0], s.Index, len(s.State.Protections))
		},
	}
	c.Flags().StringVar(&dir, "data", "", "read the state from the data directory of a stopped daemon")
	c.Flags().StringVar(&path, "config", config.DefaultPath, "configuration file, used with --data")
	return c
}

// agreed asks the leader.
func (a *app) agreed(ctx context.Context) (saved.State, error) {
	var data json.RawMessage
	if err := a.Client().Do(ctx, http.MethodGet, "/v1/state", nil, &data); err != nil {
		return saved.State{}, err
	}
	s, err := saved.Decode(data)
	if err != nil {
		return s, apiv1.Failure(apiv1.CodeFailed, "check that the daemon has the same version", "the response is %v", err)
	}
	return s, nil
}

// stoppedState is what a stopped node of this host has left.
func stoppedState(dir, path string) (saved.State, error) {
	cfg, err := config.Load(path, "")
	if err != nil {
		return saved.State{}, err
	}
	st, err := serve.StoppedState(dir)
	return saved.State{Cluster: cfg.Cluster, Index: st.Index, Time: time.Now().UTC(), State: serve.Unsealed(st, cfg.Identity)}, err
}

func (a *app) restoreState() *cobra.Command {
	var q apiv1.RestoreRequest
	c := &cobra.Command{
		Use: "restore <file>", Short: "Restore protection policies from a saved state", Args: cobra.ExactArgs(1),
		Long: `Restore the protection policies from hamgr state save (- for standard input), after the managers' disks
are lost. First stop hamgr on all nodes, remove data_dir/raft on each, and start hamgr again. Meanwhile, the guests'
outgoing packets are held.

The file may be old, because hamgr asks the hosts where each guest is. A guest is protected again if it runs and cannot
have failed over. Others are only reported.`,
		Example: "  hamgr state restore /var/backups/hamgr.json",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if q.File, err = readState(cmd.InOrStdin(), args[0]); err != nil {
				return err
			}
			var r apiv1.RestoreResult
			if err := a.Client().Do(cmd.Context(), http.MethodPost, "/v1/state/restore", q, &r); err != nil {
				return err
			}
			if err := a.Print(r, func(w io.Writer) { restored(w, r) }); err != nil || len(r.Left) == 0 {
				return err
			}
			var names []string
			for _, l := range r.Left {
				names = append(names, l.Domain)
			}
			return apiv1.Failure(apiv1.CodeFailed, "make sure that each guest runs on only one host, then run hamgr protect",
				"%d of %d guests were not restored: %s", len(names), len(names)+len(r.Restored), strings.Join(names, ", "))
		},
	}
	c.Flags().StringSliceVar(&q.Without, "without", nil,
		"comma-separated nodes that are permanently lost; guests that were running on them are not restored")
	_ = c.RegisterFlagCompletionFunc("without", a.CompleteNodes)
	return c
}

// readState says what is wrong with a file before anybody is asked.
func readState(stdin io.Reader, path string) ([]byte, error) {
	in := stdin
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		in = f
	}
	data, err := saved.Read(in)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if _, err := saved.Decode(data); err != nil {
		return nil, apiv1.Failure(apiv1.CodeRefused, "use a file written by hamgr state save", "%s is %v", path, err)
	}
	return data, nil
}

func restored(w io.Writer, r apiv1.RestoreResult) {
	for _, p := range r.Restored {
		fmt.Fprintf(w, "%s is on %s and will be protected again\n", p.Domain, p.Primary)
	}
	for _, l := range r.Left {
		fmt.Fprintf(w, "%s was not restored: %s\n", l.Domain, l.Why)
	}
	for _, n := range r.Drained {
		fmt.Fprintf(w, "%s was drained but is now in service; run hamgr drain %s to drain it again\n", n, n)
	}
}
