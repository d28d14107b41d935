package config

import (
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

func checkLogLevel(c Config) (m mistakes) {
	_, known := logLevels[strings.ToLower(c.LogLevel)]
	m.addIf(!known, "log_level: unknown level %.40q; use debug, info, warn or error", c.LogLevel)
	return m
}
