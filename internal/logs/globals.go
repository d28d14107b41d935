package logs

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"github.com/coreos/pkg/capnslog"
)

// RedirectGlobals sends the process-wide loggers to log: slog's default logger, the standard log package, and
// capnslog, which takes over the standard log package when it is imported.
func RedirectGlobals(log *slog.Logger) {
	capnslog.SetFormatter(capnslogFormatter{log})
	slog.SetLogLoggerLevel(slog.LevelWarn) // libraries use the standard logger only to report problems
	slog.SetDefault(log)
}

type capnslogFormatter struct{ log *slog.Logger }

// Format implements capnslog.Formatter.
func (f capnslogFormatter) Format(pkg string, from capnslog.LogLevel, _ int, entries ...any) {
	level := slog.LevelDebug
	switch {
	case from <= capnslog.ERROR:
		level = slog.LevelError
	case from == capnslog.WARNING:
		level = slog.LevelWarn
	}
	f.log.Log(context.Background(), level, strings.TrimSpace(fmt.Sprint(entries...)), "component", pkg)
}

// Flush implements capnslog.Formatter.
func (capnslogFormatter) Flush() {}
