package main

import (
	"context"
	"time"
)

// hosts is what hamgr does on hosts with many guests, and with large ones.
var hosts = section{name: "hosts", limit: 20 * time.Minute, run: measureHosts}

const (
	crowdSize = 32
	hugeMiB   = 8192
)

func measureHosts(ctx context.Context, r *run) error {
	for _, part := range []func(*run, context.Context) error{(*run).crowd, (*run).huge} {
		if err := part(r, ctx); err != nil {
			return err
		}
	}
	return nil
}
