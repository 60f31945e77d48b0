package rabbit

import (
	"cmp"
	"os"
	"regexp"
	"strings"
)

var (
	assignment = regexp.MustCompile(`^(?:export\s+)?(\w+)=(?:'([^']*)'|"((?:[^"\\]|\\")*)"|([^\s"'\\;&|]*))(?:\s+#.*)?$`)
	unfinished = regexp.MustCompile(`^(?:export\s+)?\w+=(?:'[^']*|"(?:[^"\\]|\\.)*\\?)$`)
	needsShell = regexp.MustCompile("`|\\$\\(|\\$\\{\\w*([^\\w}:]|:[^-])")
	// Go raises its limit of open files by itself, and ERL_SSL_PATH only locates Erlang's library.
	idleLine = regexp.MustCompile(`^(#|$|ulimit\s[-\w\s]*$|export[\s\w]*$|(export\s+)?ERL_SSL_PATH=)`)
	hostCall = regexp.MustCompile("(?:\\$\\(|`)hostname( -s)?[)`]")
)

// readEnvFile reads the assignments of rabbitmq-env.conf. The environment wins over them.
func (t *translator) readEnvFile() {
	path := t.variable("RABBITMQ_CONF_ENV_FILE").or(t.etc("rabbitmq-env.conf"))
	if !t.present(path) {
		return
	}
	given, own := newTranslator(t.host).env, map[string]string{"HOSTNAME": t.host.Name}
	for i, lines := 0, strings.Split(t.text(path), "\n"); i < len(lines); i++ {
		line, from := strings.TrimSpace(lines[i]), at(path, i+1)
		if idleLine.MatchString(line) {
			continue
		}
		for ; unfinished.MatchString(line) && i+1 < len(lines); i++ {
			line = strings.TrimSuffix(line, `\`) + " " + strings.TrimSpace(lines[i+1])
		}
		m := assignment.FindStringSubmatch(hostCall.ReplaceAllStringFunc(line, t.hostName))
		if m == nil || needsShell.MatchString(m[3]+m[4]) {
			t.fail(from, "not understood: write NAME=value, as no shell runs this file")
			continue
		}
		own[m[1]] = m[2] + os.Expand(strings.ReplaceAll(m[3], `\"`, `"`)+m[4], func(name string) string {
			name, otherwise, _ := strings.Cut(name, ":-")
			return cmp.Or(own[name], given[name].or(otherwise))
		})
		if name := prefix + strings.TrimPrefix(m[1], prefix); given[name] == nil && own[m[1]] != "" {
			t.env[name] = from.with(name, own[m[1]])
		}
	}
}

func (t *translator) hostName(call string) string {
	if short, _, _ := strings.Cut(t.host.Name, "."); strings.Contains(call, "-s") {
		return short
	}
	return t.host.Name
}
