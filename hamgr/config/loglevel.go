package config

import (
	"fmt"
	"log/slog"
	"strings"
)

var logLevels = map[string]slog.Level{
	"":      slog.LevelInfo,
	"debug": slog.LevelDebug,
	"info":  slog.LevelInfo,
	"warn":  slog.LevelWarn,
	"error": slog.LevelError,
}

// Level returns LogLevel as a level of package slog.
func (c Config) Level() slog.Level { return logLevels[strings.ToLower(c.LogLevel)] }

func checkLogLevel(c Config) []error {
	if _, known := logLevels[strings.ToLower(c.LogLevel)]; !known {
		return []error{fmt.Errorf("log_level: unknown level %.40q; use debug, info, warn or error", c.LogLevel)}
	}
	return nil
}
