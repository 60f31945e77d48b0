package config

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

// TestMeant shows that what is right in other programs is refused with what it is here.
func TestMeant(t *testing.T) {
	for _, test := range []struct{ variable, value, want string }{
		{"BROKERD_STORE_MIN_FREE", "0.5", "not a size"},
		{"BROKERD_MEMORY_LIMIT", "0.6", "did you mean 60%?"},
		{"BROKERD_MEMORY_LIMIT", "60", "did you mean 60%?"},
		{"BROKERD_MEMORY_LIMIT", "1.0", "did you mean 100%?"},
		{"BROKERD_AMQP_FRAME_MAX", "-128k", "out of range"},
		{"BROKERD_AMQP_FRAME_MAX", "8192 bytes", "did you mean 8192?"},
		{"BROKERD_LOG_LEVEL", "warning", "did you mean warn?"},
		{"BROKERD_LOG_LEVEL", "err", "did you mean error?"},
		{"BROKERD_AMQP_TLS_MIN_VERSION", "TLSv1.2", "did you mean 1.2?"},
		{"BROKERD_AMQP_TCP_NODELAY", "off", "did you mean false?"},
		{"BROKERD_AMQP_HEARTBEAT", "1min", "did you mean 1m?"},
		{"BROKERD_AMQP_CONSUMER_TIMEOUT", "2 days", "did you mean 48h?"},
		{"BROKERD_AMQP_HEARTBEAT", "30 s", "did you mean 30s?"},
		{"BROKERD_AMQP_LISTEN", "*:5672", `write ":5672" for every interface`},
		{"BROKERD_AMQP_LISTEN", "5672", "did you mean 127.0.0.1:5672?"},
		{"BROKERD_AMQP_LISTEN", "10.0.0.256:5672", "has no valid host"},
	} {
		t.Run(test.variable+"="+test.value, func(t *testing.T) {
			if _, err := load(t, "", map[string]string{test.variable: test.value}); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%v, want %q", err, test.want)
			}
		})
	}
}

// TestForeignFiles shows that files of another kind are recognised.
func TestForeignFiles(t *testing.T) {
	for _, test := range []struct{ name, file, want string }{
		{"rabbitmq.conf", "# see the guide: https://example.org\n\nlisteners.tcp.default = 5672\nlog.console.level = info\ndefault_user = app\n",
			"a rabbitmq.conf; brokerd config convert prints it as YAML"},
		{"rabbitmq.conf with a colon", "cluster_name = a: b\n", "a rabbitmq.conf"},
		{"rabbitmq.config", "%% old\n[{rabbit, [{tcp_listeners, [5672]}]}].\n", "a file of RabbitMQ in Erlang's form"},
		{"UTF-16", text16("log:\n  level: info\n", binary.LittleEndian), "the text is UTF-16"},
		{"UTF-16, big end first", text16("log:\n  level: info\n", binary.BigEndian), "the text is UTF-16"},
		{"Latin 1", "log:\n  level: info # f\xfcr\n", "line 2 has bytes that are not UTF-8: save the file as UTF-8"},
		{"tab", "log:\n\tlevel: info\n", "line 2 is indented with a tab: YAML wants spaces"},
		{"Markdown", "```yaml\nlog:\n  level: info\n```\n", "line 1 is a mark of Markdown around the text: remove it"},
		{"non-breaking space", "log:\n  level:\u00a0info\n  format: text\n", "line 2 has a non-breaking space, which web pages put in: type a space instead"},
		{"YAML with a mistake", "log: {level: a = b", "yaml: line"},
	} {
		if _, err := load(t, test.file, nil); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
	}
	if c, err := load(t, text16("\ufefflog: {format: json}\n", binary.LittleEndian), nil); err != nil || c.Log.Format != LogJSON {
		t.Errorf("UTF-16 with a byte order mark: %v", err)
	}
}

// text16 is s in UTF-16.
func text16(s string, order binary.AppendByteOrder) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		b = order.AppendUint16(b, unit)
	}
	return string(b)
}

// TestPorts shows that two listeners cannot have one port, and which can.
func TestPorts(t *testing.T) {
	for _, test := range []struct{ file, want string }{
		{"amqp: {listen: ['127.0.0.1:5672']}\nhttp: {listen: '127.0.0.1:5672'}", `http.listen = "127.0.0.1:5672" (file FILE): amqp.listen = "127.0.0.1:5672" has this port, too`},
		{"amqp: {listen: [':5672', '127.0.0.1:5672']}", `amqp.listen = "127.0.0.1:5672" (file FILE): amqp.listen = ":5672" has this port, too`},
		{"http: {listen: ':5672'}", `http.listen = ":5672" (file FILE): amqp.listen = "127.0.0.1:5672" has this port, too`},
		{"amqp: {listen: ['127.0.0.1:5672', '[::1]:5672']}", ""},
		{"amqp: {listen: [':0']}\nhttp: {listen: ':0'}", ""},
		{"amqp: {listen: ['127.0.0.1:8672']}", ""}, // the admin API was not asked for, and makes way
	} {
		_, err := load(t, test.file, nil)
		if test.want == "" && err == nil {
			continue
		}
		got := ""
		if err != nil {
			got = err.Error()
		}
		if before, after, ok := strings.Cut(got, "(file "); ok {
			_, after, _ = strings.Cut(after, ")")
			got = before + "(file FILE)" + after
		}
		if test.want == "" || !strings.HasPrefix(got, test.want) {
			t.Errorf("%s: %q, want %q", test.file, got, test.want)
		}
	}
}
