package wiremqtt

import (
	"strings"
	"unicode/utf8"
)

// ValidTopic reports whether a message can have this topic (4.7).
func ValidTopic(topic []byte) bool {
	var all byte
	for _, c := range topic {
		if all |= c; c <= '+' && (c == '+' || c == '#' || c == 0) {
			return false
		}
	}
	return len(topic) > 0 && len(topic) <= MaxString && (all < utf8.RuneSelf || utf8.Valid(topic))
}

// ValidFilter reports whether a string is not empty and its wildcards are in valid places.
func ValidFilter(filter string) bool {
	for i, c := range []byte(filter) {
		if (c == '+' || c == '#') && (i > 0 && filter[i-1] != '/' || i+1 < len(filter) && (c == '#' || filter[i+1] != '/')) {
			return false
		}
	}
	return filter != ""
}

// SplitFilter splits "$share/group/filter" (4.8.2). Any other filter has an empty group. ok reports
// whether both parts are valid.
func SplitFilter(text string) (group, filter string, ok bool) {
	filter, shared := strings.CutPrefix(text, "$share/")
	if shared {
		group, filter, _ = strings.Cut(filter, "/")
	}
	return group, filter, ValidFilter(filter) && shared == (group != "") && !strings.ContainsAny(group, "+#")
}

// Match reports whether a valid filter matches a topic. A leading wildcard matches no topic that
// starts with '$'.
func Match[F, T Text](filter F, topic T) bool {
	if len(topic) > 0 && topic[0] == '$' && len(filter) > 0 && filter[0] != '$' {
		return false
	}
	at := 0
	for i := range len(filter) {
		switch c := filter[i]; {
		case c == '#':
			return true
		case c == '+':
			for at < len(topic) && topic[at] != '/' {
				at++
			}
		case at == len(topic):
			return i+2 == len(filter) && filter[i+1] == '#' // "a/#" matches "a"
		case c == topic[at]:
			at++
		default:
			return false
		}
	}
	return at == len(topic)
}
