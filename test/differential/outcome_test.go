//go:build e2e

package differential

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"strings"
)

// outcome is what a command line has done. The wording of errs is not stable.
type outcome struct {
	code      int
	out, errs string
}

// measured matches the paths of values that differ between runs or builds. Only their type counts.
var measured = regexp.MustCompile(`\.(` + strings.Join(strings.Fields(`
	received_bytes sent_bytes pid port peer_port release product_version platform
	uptime uptime_seconds seconds \w+_rate memory memory_used message_memory rss disk_free store
	fds_used total_used goroutines \w+_index term Term [\w\s]+Index Last\s(Applied|Written) epoch
`), "|") + `)$`)

// arbitrary matches the paths of values that only have to be present: random names, offsets in a
// restarted queue, a list that grows, and values that are null until the node has a sample.
var arbitrary = regexp.MustCompile(`\.(id|cluster_id|ref|active_plugins|idle_since|backlog|(oldest_message|wait|ack_time)_ms)$|queues (peek|get) .*\.offset$`)

// recent matches a reading of the clock. The times in commands.txt are older.
var recent = regexp.MustCompile(`20[2-9]\d-?\d\d-?\d\dT[\d:.-]+Z`)

// clusterID matches the end of an offered command. Each run has a cluster of its own.
var clusterID = regexp.MustCompile(`--cluster-id [0-9a-f]{8}\b`)

// facts returns the exit code, the place of each column, and all values.
func (o outcome) facts(path, format string, shapeOnly bool) facts {
	f := facts{path + " status": fmt.Sprint(o.code)}
	v := decoded(o.out)
	if text, ok := v.(string); ok && format == "csv" {
		v = f.noteColumns(path, text)
	}
	if o.out != "" {
		f.noteOutput(path+" out", v, shapeOnly)
	}
	return f
}

// noteColumns adds the header of CSV, and returns its rows as objects. It returns other text as it is.
func (f facts) noteColumns(path, text string) any {
	records, err := csv.NewReader(strings.NewReader(text)).ReadAll()
	if err != nil || len(records) == 0 {
		return text
	}
	for i, name := range records[0] {
		f.note(fmt.Sprintf("%s column %02d", path, i+1), name)
	}
	var rows []any
	for _, record := range records[1:] {
		row := object{}
		for i, name := range records[0] {
			row[name] = decoded(record[i])
		}
		rows = append(rows, row)
	}
	return rows
}

// decoded returns the value of JSON, and other text as it is.
func decoded(text string) (v any) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if !json.Valid([]byte(text)) || d.Decode(&v) != nil {
		return text
	}
	return v
}

// noteOutput is note for output, in which a release may add fields but no rows.
func (f facts) noteOutput(path string, v any, shapeOnly bool) {
	if arbitrary.MatchString(path) {
		f[path] = "present"
		return
	}
	switch v := v.(type) {
	case object:
		f[path] = "object"
		for name, inner := range v {
			f.noteOutput(path+"."+name, inner, shapeOnly)
		}
	case []any:
		f[path] = "list"
		if !shapeOnly {
			f[path] += fmt.Sprint(" of ", len(v))
		}
		for i, inner := range v {
			if shapeOnly {
				i = 0
			}
			f.noteOutput(fmt.Sprintf("%s[%d]", path, i), inner, shapeOnly)
		}
	default:
		text, isText := v.(string)
		switch {
		case shapeOnly:
			f[path] = "present"
		case measured.MatchString(path):
			f[path] = fmt.Sprintf("%T", v)
		case isText: // note would drop the zero of "07"
			text = clusterID.ReplaceAllString(text, "--cluster-id ID")
			f[path] = strconv.Quote(volatile.ReplaceAllString(recent.ReplaceAllString(text, "now"), "*"))
		default:
			f.note(path, v)
		}
	}
}

// within leaves out what f has added to the facts of a release.
func (f facts) within(released facts) facts {
	maps.DeleteFunc(f, func(path, _ string) bool { return released[path] == "" })
	return f
}
