package config

import (
	"slices"

	"github.com/brokerd/brokerd/node/logsink"
)

func sinkKeys(section string, of func(*Config) *LogStyle) []Key {
	return []Key{
		{Name: section + ".level", Default: "same", kind: choice(func(c *Config) *string { return &of(c).Level }, "same", "debug", "info", "warn", "error"),
			Help: "Least severe level that goes there. `same` follows `log.level`."},
		{Name: section + ".format", Default: "text", kind: choice(func(c *Config) *LogFormat { return &of(c).Format }, LogText, LogJSON),
			Help: "Form of the lines there."},
	}
}

// LogStyle says what an output other than the console gets.
type LogStyle struct {
	Level  string // a slog.Level, or "same"
	Format LogFormat
}

var logKeys = slices.Concat([]Key{
	{Name: "log.console", Default: "true", kind: boolean(func(c *Config) *bool { return &c.Log.Console }),
		Help: "Whether the console gets the log beside a file or syslog."},
	optionalText("log.file.path", func(c *Config) *string { return &c.Log.File.Path },
		"File to append the log to. It is opened again if `logrotate` moves it. While it cannot be written, the console gets the log."),
	{Name: "log.file.rotate_size", Default: "0", kind: size(func(c *Config) *int64 { return &c.Log.File.Size }, 1, tib, "any size"),
		Help: "Size at which the file becomes `PATH.0`, that one `PATH.1`, and so on."},
	optionalText("log.file.rotate_at", func(c *Config) *string { return &c.Log.File.At },
		"Local time of rotation: `$H30` hourly at minute 30, `$D0` daily at hour 0, `$W0D23` on Sundays, `$M1D0` or `$MLD0` on a month's first or last day.").
		checked("a schedule", logsink.CheckSchedule),
	{Name: "log.file.keep", Default: "5", kind: number(func(c *Config) *int { return &c.Log.File.Keep }, 0, 10000),
		Help: "Number of rotated files that are kept."},
	{Name: "log.file.compress", Default: "false", kind: boolean(func(c *Config) *bool { return &c.Log.File.Compress }),
		Help: "Compress rotated files with gzip."},
}, sinkKeys("log.file", func(c *Config) *LogStyle { return &c.Log.FileStyle }), []Key{
	{Name: "log.syslog.address", kind: address(func(c *Config) *string { return &c.Log.Syslog.Address }, "no syslog"),
		Help: "Syslog server that gets the log, without TLS."},
	{Name: "log.syslog.transport", Default: "udp", kind: choice(func(c *Config) *string { return &c.Log.Syslog.Transport }, "udp", "tcp"),
		Help: "How it is reached."},
	{Name: "log.syslog.protocol", Default: "rfc3164", kind: choice(func(c *Config) *string { return &c.Log.Syslog.Protocol }, "rfc3164", "rfc5424"),
		Help: "Form of the header of its messages."},
	{Name: "log.syslog.facility", Default: "daemon", kind: choice(func(c *Config) *string { return &c.Log.Syslog.Facility }, logsink.Facilities...),
		Help: "Facility in that header."},
	{Name: "log.syslog.identity", Default: "brokerd", kind: name(func(c *Config) *string { return &c.Log.Syslog.Identity }),
		Help: "Name of the program in that header."},
}, sinkKeys("log.syslog", func(c *Config) *LogStyle { return &c.Log.SyslogStyle }))
