package config

import (
	"bytes"
	"fmt"
	"regexp"
	"unicode/utf8"
)

var (
	rabbitLine   = regexp.MustCompile(`^\s*([a-z][a-zA-Z0-9_.$-]*)\s*=`)
	erlangConfig = regexp.MustCompile(`^\s*\[\s*(\{|\])`)
)

// foreign describes a file in a known format other than UTF-8 YAML, or returns "".
func foreign(data []byte) string {
	if len(data) > 3 && (data[0] == 0) != (data[1] == 0) && (data[2] == 0) != (data[3] == 0) {
		return "the text is UTF-16 without a mark that says so: save it as UTF-8"
	}
	const remedy = "; brokerd config convert prints it as YAML"
	for line := range bytes.Lines(data) {
		switch line = bytes.TrimSpace(line); {
		case len(line) == 0 || line[0] == '#' || line[0] == '%':
		case rabbitLine.Match(line):
			return "a rabbitmq.conf" + remedy
		case erlangConfig.Match(line):
			return "a file of RabbitMQ in Erlang's form" + remedy
		default:
			return ""
		}
	}
	return ""
}

// untypable names a copy-and-paste mistake that the YAML library explains poorly, or returns "".
// Call it only after parsing has failed, because strings may contain these characters.
func untypable(data []byte) string {
	n := 0
	for line := range bytes.Lines(data) {
		n++
		indented := bytes.TrimLeft(line, " ")
		switch {
		case !utf8.Valid(line):
			return fmt.Sprintf("line %d has bytes that are not UTF-8: save the file as UTF-8", n)
		case bytes.HasPrefix(indented, []byte("\t")) && len(bytes.TrimSpace(line)) > 0:
			return fmt.Sprintf("line %d is indented with a tab: YAML wants spaces", n)
		case bytes.HasPrefix(indented, []byte("```")):
			return fmt.Sprintf("line %d is a mark of Markdown around the text: remove it", n)
		case bytes.ContainsRune(line, '\u00a0'):
			return fmt.Sprintf("line %d has a non-breaking space, which web pages put in: type a space instead", n)
		}
	}
	return ""
}
