package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/internal/spool"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/node/logsink"
)

// logPatience is how long a process that ends waits for its last lines to be written.
const logPatience = 2 * time.Second

// outputs are where the log goes, the console first. Each has a spool, because it may be a file on
// a disk that hangs, or a full pipe.
type outputs struct {
	handlers []slog.Handler
	spools   []*spool.Writer
}

func openLog(c config.Log) *outputs {
	console := os.Stderr
	if rabbitMode {
		console = os.Stdout
	}
	o, level := new(outputs), slog.Leveler(node.LogLevel)
	own, _ := console.Stat() // nil is the same as no file
	named, _ := os.Stat(c.File.Path)
	shared := os.SameFile(own, named)
	if shared && strings.HasPrefix(c.File.Path, "/dev/") { // the user may be unable to open it again
		c.File.Path, c.Console, shared = "", true, false
	}
	quiet := !c.Console && c.File.Path+c.Syslog.Address != ""
	if quiet {
		level = slog.LevelError + 1
	}
	if shared { // as after -detached
		o.add(io.Discard, c.Format, level)
	} else {
		o.add(console, c.Format, level)
	}
	sink := func(key string, w io.Writer, style config.LogStyle) {
		level := new(slog.LevelVar)
		if level.UnmarshalText([]byte(style.Level)) != nil {
			level = node.LogLevel
		}
		o.add(&fallible{Writer: w, key: key, all: o, divert: quiet}, style.Format, level)
	}
	if c.File.Path != "" {
		sink("log.file.path", c.File, c.FileStyle)
	}
	if c.Syslog.Address != "" {
		sink("log.syslog.address", &logsink.Syslog{SyslogOptions: c.Syslog}, c.SyslogStyle)
	}
	return o
}

func (o *outputs) add(w io.Writer, format config.LogFormat, level slog.Leveler) {
	var h slog.Handler
	s := spool.New(w, func(lines int) {
		announce(h, slog.LevelWarn, fmt.Sprintf("%d lines of the log were dropped, because its output was blocked", lines))
	})
	options := &slog.HandlerOptions{Level: level}
	if h = slog.NewTextHandler(s, options); format == config.LogJSON {
		h = slog.NewJSONHandler(s, options)
	}
	o.handlers, o.spools = append(o.handlers, h), append(o.spools, s)
}

func (o *outputs) flush() {
	for _, s := range slices.Backward(o.spools) {
		s.Flush(logPatience)
	}
}

// announce logs a line everywhere, whatever the levels are.
func (o *outputs) announce(level slog.Level, text string) {
	for _, h := range o.handlers {
		announce(h, level, text)
	}
}

func announce(h slog.Handler, level slog.Level, text string) {
	_ = h.Handle(context.Background(), slog.NewRecord(time.Now(), level, text, 0)) // as slog does
}

// fallible reports the failures of an output on the console, at most once an hour.
type fallible struct {
	io.Writer
	key      string
	all      *outputs
	divert   bool // the console does not have the lines yet
	reported time.Time
}

func (f *fallible) Write(line []byte) (int, error) {
	n, err := f.Writer.Write(line)
	if err != nil && time.Since(f.reported) > time.Hour {
		f.reported = time.Now()
		announce(f.all.handlers[0], slog.LevelError, fmt.Sprintf("%s cannot be written: %v", f.key, err))
	}
	if n < len(line) && f.divert {
		return f.all.spools[0].Write(line)
	}
	return n, err
}
