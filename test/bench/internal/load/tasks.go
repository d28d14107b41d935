package load

import (
	"context"
	"fmt"
	"strconv"
	"strings"
)

// start asks the guest to run a task until ctx ends.
func (c Client) start(ctx context.Context, task string, argument int) (connection, error) {
	conn, err := c.connect(ctx, Port)
	if err != nil {
		return connection{}, err
	}
	_, err = fmt.Fprintln(conn, task, argument)
	return conn, err
}

// startConfirmed also waits until the guest has prepared the task.
func (c Client) startConfirmed(ctx context.Context, task string, argument int) (connection, error) {
	conn, err := c.start(ctx, task, argument)
	if err == nil {
		_, err = conn.count()
	}
	return conn, err
}

// count returns how many steps a task has completed.
func (c connection) count() (float64, error) {
	if _, err := c.Write([]byte{0}); err != nil {
		return 0, err
	}
	line, err := c.in.ReadString('\n')
	if err != nil {
		return 0, err
	}
	steps, err := strconv.ParseFloat(strings.TrimSpace(line), 64)
	if err != nil {
		return 0, fmt.Errorf("the guest reports: %s", line)
	}
	return steps, nil
}

// Spin keeps some of the guest's CPUs busy while a function runs, and returns their iterations per second.
func (c Client) Spin(ctx context.Context, cpus int, during func() error) (float64, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	conn, err := c.start(ctx, taskSpin, cpus)
	if err != nil {
		return 0, err
	}
	return growth(conn.count, during)
}

// Writes returns how many random blocks of 4 KiB the guest writes per second, 16 at a time and without its page cache.
func (c Client) Writes(ctx context.Context) (float64, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	conn, err := c.start(ctx, taskWrite, 16)
	if err != nil {
		return 0, err
	}
	return c.steadyGrowth(ctx, warmUp, conn.count)
}

// LimitBuffers calls the function of the same name in the guest.
func (c Client) LimitBuffers(ctx context.Context, bytes int) error {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	_, err := c.startConfirmed(ctx, taskBuffers, bytes)
	return err
}
