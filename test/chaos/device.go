package main

import (
	"context"
	"errors"
)

// deviceExecutor is an executor that can make the storage or the switch ports of its hosts fail.
type deviceExecutor interface {
	// failDevice starts a fault, which lasts until heal is called.
	failDevice(ctx context.Context, d done) (heal func() error, err error)
}

// failDevice starts the device fault of a step.
func (i *injector) failDevice(ctx context.Context, d *done) (err error) {
	devices, ok := i.executor.(deviceExecutor)
	if !ok {
		return errors.New("the devices of these hosts cannot fail")
	}
	d.heal, err = devices.failDevice(ctx, *d)
	return err
}

func (w *world) failDevice(ctx context.Context, d done) (func() error, error) {
	if d.fault.Switch {
		return w.Host(d.Host).Isolate()
	}
	if d.fault.Port != "" {
		return w.failPort(ctx, d)
	}
	return w.failStorage(ctx, d)
}
