package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/node/config"
)

func TestLogFileHasItsOwnStyle(t *testing.T) {
	c := config.Default().Log
	c.Console, c.File.Path, c.FileStyle = false, filepath.Join(t.TempDir(), "log"), config.LogStyle{Level: "warn", Format: config.LogJSON}
	out := openLog(c)
	log := slog.New(slog.NewMultiHandler(out.handlers...))
	log.Info("minor")
	log.Warn("major")
	out.spools[1].Flush(100 * logPatience)
	if text, err := os.ReadFile(c.File.Path); !strings.Contains(string(text), `"msg":"major"`) || strings.Contains(string(text), "minor") {
		t.Errorf("got %q, %v", text, err)
	}
}
