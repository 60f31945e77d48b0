// Package redact hides passwords in text that goes to logs, events and error messages.
package redact

import (
	"regexp"
	"strings"
)

// inString is one character of a JSON string.
const inString = `(?:[^"\\]|\\.)`

// secrets capture what stands before a password and, if it is needed to find its end, what follows.
var secrets = []struct {
	needs string // one of these characters is in every match, and is much faster to look for
	*regexp.Regexp
}{
	// People do not always escape the password of a URI, so it runs to the last @ of the string.
	{`@\`, regexp.MustCompile(`(:(?:\\?/|\\u002[fF]){2}[^:"]*:)` + inString + `*(@|\\u0040)`)},
	{`=`, regexp.MustCompile(`(?i)((?:[?&]|\\u0026)[\w.-]*(?:password|secret|token)=)(?:[^"\\&]|\\.)*`)},
	{`"`, regexp.MustCompile(`(?i)((?:password|secret|token)"\s*:\s*")` + inString + `*`)},
}

// Passwords masks the passwords of URIs, and query parameters and JSON members whose name ends in
// password, secret or token. Valid JSON stays valid. Call it before shortening the text: a URI that
// is cut off in its password cannot be recognised.
func Passwords(text string) string {
	for _, re := range secrets {
		if strings.ContainsAny(text, re.needs) {
			text = re.ReplaceAllString(text, "${1}xxxxx${2}")
		}
	}
	return text
}
