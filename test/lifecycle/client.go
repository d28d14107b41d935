package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hamgr/hamgr/test/guest/client"
)

// connect starts a client that checks the ledger's answers on one TCP connection, and waits for the first answer.
func (c *cluster) connect(ctx context.Context, g *guest) {
	ctx, stop := context.WithCancel(ctx)
	connecting, connected := context.WithCancel(ctx)
	result := make(chan client.Result, 1)
	go func() {
		defer connected()
		result <- client.Run(ctx, client.Options{
			Dial: c.dial, Addr: g.addr + ":7000", Name: fmt.Sprint("client", rand.Uint32()),
			Interval: 500 * time.Millisecond, Patience: c.patience, Each: func(client.Sample) { connected() },
		})
	}()
	<-connecting.Done()
	g.hangUp = func() client.Result { stop(); return <-result }
}

// disconnect stops the client, and fails if its connection broke or an answer contradicted an earlier one.
func (g *guest) disconnect() error {
	if g.hangUp == nil {
		return nil
	}
	result := g.hangUp()
	g.hangUp = nil
	if result.Error != "" {
		return fmt.Errorf("the client of %s failed: %s", g.name, result.Error)
	}
	return nil
}
