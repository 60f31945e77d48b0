package differential

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/brokerd/brokerd/test/kit/testdoc"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// facts are what a step has seen on one broker, by path.
type facts map[string]string

const differencesFile, fixesFile = "differences.yaml", "fixes.yaml"

// table is the content of one of those files.
type table []struct {
	Name, Page string
	Rows       []row
}

type row struct {
	Subject, RabbitMQ, Brokerd, Why string
	Loses, Protects                 string
	Matches                         []*regexp.Regexp
	Omits                           []string
	Random                          bool
}

// aboutMessages matches the lines that say which messages have arrived. No row can excuse them.
var aboutMessages = regexp.MustCompile(`^messages `)

func readTable(t *testing.T, file string) table { return readYAML[table](t, file) }

func readYAML[T any](t *testing.T, file string) (known T) {
	content, err := os.ReadFile(file)
	testmust.Succeed(t, err)
	d := yaml.NewDecoder(bytes.NewReader(content))
	d.KnownFields(true)
	testmust.Succeed(t, d.Decode(&known))
	return known
}

func (known table) lists(line string) bool {
	for _, section := range known {
		for _, r := range section.Rows {
			if slices.ContainsFunc(r.Matches, func(e *regexp.Regexp) bool { return e.MatchString(line) }) {
				return true
			}
		}
	}
	return false
}

// unlisted returns the differences that no row matches. It leaves out mere consequences: the
// fields of messages that are not the same, and the rest of an answer whose status differs.
func (known table) unlisted(rabbit, brokerd facts) (lines []string) {
	both := maps.Clone(rabbit)
	maps.Copy(both, brokerd)
	maps.DeleteFunc(both, func(path, _ string) bool { return rabbit[path] == brokerd[path] })
	for path := range both {
		if answer, ok := strings.CutSuffix(path, " status"); ok {
			maps.DeleteFunc(both, func(other, _ string) bool { return other != path && strings.HasPrefix(other, answer+" ") })
		}
	}
	for _, path := range slices.Sorted(maps.Keys(both)) {
		line := fmt.Sprintf("%s: %s => %s", path, cmp.Or(rabbit[path], "-"), cmp.Or(brokerd[path], "-"))
		if aboutMessages.MatchString(line) {
			return []string{line}
		}
		if !known.lists(line) {
			lines = append(lines, line)
		}
	}
	return lines
}

// markdown leaves out the columns that no row fills.
func markdown(rows []row) string {
	cells := [][4]string{{"subject", "RabbitMQ 4.2", "brokerd", "why"}, {"---", "---", "---", "---"}}
	for _, r := range rows {
		cells = append(cells, [4]string{r.Subject, r.RabbitMQ, r.Brokerd, r.Why})
	}
	text := ""
	for _, line := range cells {
		for i, cell := range line {
			if slices.ContainsFunc(cells[2:], func(other [4]string) bool { return other[i] != "" }) {
				text += "| " + cell + " "
			}
		}
		text += "|\n"
	}
	return text
}

func TestManualIsCurrent(t *testing.T) {
	losses := "| brokerd does not deliver | this protects |\n| --- | --- |\n"
	for _, section := range readTable(t, differencesFile) {
		testdoc.Part(t, "../../docs/"+section.Page, "differences.yaml: "+section.Name, markdown(section.Rows))
		for _, r := range section.Rows {
			if r.Loses == "" {
				continue
			}
			if !strings.HasPrefix(r.Protects, "a right: ") && !strings.HasPrefix(r.Protects, "a limit: ") {
				t.Errorf("%q loses messages, and protects neither a right nor a limit", r.Subject)
			}
			losses += "| " + r.Loses + " | " + r.Protects + " |\n"
		}
	}
	testdoc.Part(t, "../../docs/compatibility.md", "differences.yaml: losses", losses)
}

func TestFixesAreInTheChangelog(t *testing.T) {
	content, err := os.ReadFile("../../CHANGELOG.md")
	testmust.Succeed(t, err)
	// Each part ends where the section of the next older release names its commit.
	parts := strings.Split(strings.Join(strings.Fields(string(content)), " "), "Commit `")
	for i, release := range readTable(t, fixesFile) {
		if !strings.HasPrefix(parts[i+1], release.Name) {
			t.Fatalf("section %d of %s is for %s, want %.8s", i+1, fixesFile, release.Name, parts[i+1])
		}
		for _, r := range release.Rows {
			if !strings.Contains(parts[i], r.Subject) {
				t.Errorf("the changelog of the release after %s lacks %q", release.Name, r.Subject)
			}
		}
	}
}

func TestNoRowExcusesLostMessages(t *testing.T) {
	everything := table{{Rows: []row{{Matches: []*regexp.Regexp{regexp.MustCompile("")}}}}}
	got := everything.unlisted(facts{"a": "1", "messages in q": "2"}, facts{"a": "2", "messages in q": "1"})
	if want := []string{"messages in q: 2 => 1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestRowsAreNarrow checks that the table hides none of a sample of faults.
func TestRowsAreNarrow(t *testing.T) {
	known := readTable(t, differencesFile)
	for _, fault := range [][3]string{
		{"amqp091 classic from amqp10[0].Body", `bytes"<1 amqp10>"`, `bytes"<1 amqp10>x"`},
		{"amqp091 classic from http[0].Headers.int", "int64(7)", "int32(7)"},
		{"amqp091 quorum from mqtt[0].Redelivered", "true", ""},
		{"amqp091 classic from amqp091[0].Headers.x-death[0].count", "int64(1)", "int64(2)"},
		{"amqp10 classic from stomp[0].first-acquirer", "", "true"},
		{"amqp10 quorum from mqtt[0].correlation-id", `bytes"c1"`, `"c1"`},
		{"amqp10 PUT /auth/tokens as anonymous status", "204", "403"},
		{"amqp10 classic from amqp091[0].delivery-count", "", "uint(2)"},
		{"amqp10 classic from amqp091[0].delivery-count", "uint(1)", ""},
		{"amqp091 classic from amqp091[0].Headers.CC[0]", `"a"`, ""},
		{"amqp091 stream from amqp10[0].DeliveryMode", "uint8(1)", ""},
		{"amqp10 quorum from amqp091[0].delivery-count", "uint(1)", "uint(7)"},
		{`counter rabbitmq_global_messages_confirmed_total[protocol="amqp10"]`, "4", "3"},
		{"http classic from amqp10[0].properties", "[]", ""},
		{"mqtt session from amqp091[0].qos", "1", "0"},
		{"stomp classic from amqp091[0].colour", `"red"`, ""},
		{"http POST exchanges/~/amq.default/publish as guest status", "400", "200"},
		{"http GET overview fields.message_stats.disk_reads", "json.Number", ""},
		{"load jobs lost with the bad one at a limit of 20", "1999", "5999"},
		{"load jobs lost with the bad one at a limit of 0", "31", "2047"},
		{"load polls that get 429 at once", "", "some"},
		{"event consumer.created status", "sent", ""},
		{"metric rabbitmq_raft_commit_index status", "present", ""},
	} {
		if known.unlisted(facts{fault[0]: fault[1]}, facts{fault[0]: fault[2]}) == nil {
			t.Errorf("the table excuses %q", fault)
		}
	}
}
