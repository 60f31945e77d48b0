package wire

import (
	"fmt"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testdoc"
)

// TestDocumentedReplyCodes keeps the table of reply codes in docs/behaviour.md.
func TestDocumentedReplyCodes(t *testing.T) {
	var b strings.Builder
	b.WriteString("\n| code | name | closes |\n| --- | --- | --- |\n")
	for code := range ReplyCode(1000) {
		name := code.String()
		if strings.HasPrefix(name, "REPLY_") || code == ContentTooLarge || code == NoConsumers { // the last two are never sent
			continue
		}
		closes := "the channel"
		switch {
		case code == NoRoute:
			closes = "nothing: it comes with a returned message"
		case code.Hard():
			closes = "the connection"
		}
		fmt.Fprintf(&b, "| %d | `%s` | %s |\n", code, name, closes)
	}
	b.WriteString("\n")
	testdoc.Part(t, "../../docs/behaviour.md", "reply codes", b.String())
}
