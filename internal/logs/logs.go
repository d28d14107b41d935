// Package logs gives the daemon a single log format. Everything is written through log/slog, including the messages
// of libraries that have their own loggers: Raft (hclog), raft-wal's dependencies (capnslog) and net/http (log).
//
// The package has no goroutines.
package logs

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// HCLog returns an hclog.Logger that writes to log. The libraries report routine progress at level info, so those
// messages are written at level debug. If exclude is not nil, messages for which it returns true are dropped.
func HCLog(log *slog.Logger, name string, exclude func(hclog.Level, string, ...any) bool) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: name, Level: hclog.Off, Output: io.Discard})
	l.RegisterSink(&hclogSink{log, exclude})
	return l
}

type hclogSink struct {
	log     *slog.Logger
	exclude func(hclog.Level, string, ...any) bool
}

// Accept implements hclog.SinkAdapter.
func (s *hclogSink) Accept(name string, from hclog.Level, msg string, args ...any) {
	level := slog.LevelDebug
	switch from {
	case hclog.Trace:
		return
	case hclog.Warn:
		level = slog.LevelWarn
	case hclog.Error:
		level = slog.LevelError
	}
	ctx := context.Background()
	if !s.log.Enabled(ctx, level) || s.exclude != nil && s.exclude(from, msg, args...) {
		return
	}
	attrs := []any{"component", name}
	for _, arg := range args {
		if f, ok := arg.(hclog.Format); ok && len(f) > 0 {
			arg = fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
		}
		attrs = append(attrs, arg)
	}
	s.log.Log(ctx, level, msg, attrs...)
}
