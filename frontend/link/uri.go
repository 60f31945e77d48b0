package link

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// URI names a vhost and how to connect to it:
//
//	amqp[s]://[user[:password]@][host[:port]][/vhost][?parameters]
type URI struct {
	Address string // host:port; empty for this cluster
	VHost   string // empty if the URI names none; see Dialer.VHostOf

	shown  string
	secure bool
	login  *url.Userinfo // nil if the URI has none
	query  url.Values
}

// LocalURI returns the URI of a vhost of this cluster.
func LocalURI(vhost string) URI {
	return URI{VHost: vhost, shown: "amqp:///" + url.PathEscape(vhost)}
}

// Local reports whether u means this cluster.
func (u URI) Local() bool { return u.Address == "" }

// String returns the URI without user, password and parameters.
func (u URI) String() string { return u.shown }

// Hostname10 returns the parameter hostname, which over AMQP 1.0 may select a vhost.
func (u URI) Hostname10() string { return u.query.Get("hostname") }

// WithLogin returns u with other credentials.
func (u URI) WithLogin(user, password string) URI {
	u.login = url.UserPassword(user, password)
	return u
}

// reader returns what decides as whom, and in which vhost, another broker lets u in. It has no secret.
func (u URI) reader() []string {
	if u.Local() {
		return nil
	}
	user, certificate := "guest", ""
	if u.login != nil {
		user = u.login.Username()
	}
	mechanisms := strings.ToLower(fmt.Sprint(u.query["auth_mechanism"], u.query["sasl"]))
	if strings.Contains(mechanisms, "external") {
		certificate = u.query.Get("certfile")
	}
	return []string{u.VHost, u.Hostname10(), user, mechanisms, certificate}
}

// ParseURI parses and checks a URI. Its errors quote nothing that could be a part of a password.
func ParseURI(s string) (URI, error) {
	if !strings.HasPrefix(s, "amqp://") && !strings.HasPrefix(s, "amqps://") {
		return URI{}, errors.New("it starts with neither amqp:// nor amqps://")
	}
	p, err := url.Parse(s)
	// An @ behind the host may be the end of a password with a / or a ?, which would then be shown.
	if err != nil || strings.Contains(s, "#") || strings.Contains(p.EscapedPath()+p.RawQuery, "@") {
		return URI{}, errors.New("it is malformed: check the port, and percent-encode special characters such as / ? # @ %")
	}
	if strings.Count(p.EscapedPath(), "/") > 1 || len(p.Path) > 256 {
		return URI{}, errors.New("its vhost has more than 255 bytes, or a / that is not written as %2F")
	}
	u := URI{VHost: strings.TrimPrefix(p.Path, "/"), secure: p.Scheme == "amqps", login: p.User,
		shown: p.Scheme + "://" + p.Host + p.EscapedPath()}
	if p.Host != "" {
		port := cmp.Or(p.Port(), "5672")
		if u.secure {
			port = cmp.Or(p.Port(), "5671")
		}
		if !between(1, math.MaxUint16)(port) || p.Hostname() == "" {
			return URI{}, errors.New("it needs a host, and a port from 1 to 65535")
		}
		u.Address = net.JoinHostPort(strings.ToLower(p.Hostname()), port)
	}
	if u.query, err = url.ParseQuery(keyPassword.ReplaceAllStringFunc(p.RawQuery, literally.Replace)); err != nil {
		return URI{}, errors.New("its query is malformed")
	}
	return u, u.checkQuery()
}

// As in RabbitMQ, + and ; stand for themselves in the parameter password.
var (
	keyPassword = regexp.MustCompile(`(^|&)password=[^&]*`)
	literally   = strings.NewReplacer("+", "%2B", ";", "%3B")
)

// parameters are the query parameters, with the test of a value. All but password_file are
// RabbitMQ's.
var parameters = map[string]func(string) bool{
	"heartbeat":              between(0, math.MaxUint16),
	"connection_timeout":     between(1, math.MaxInt32),
	"channel_max":            between(0, math.MaxUint16),
	"frame_max":              func(s string) bool { return s == "0" || between(4096, math.MaxInt32)(s) },
	"auth_mechanism":         oneOf("plain", "amqplain", "external"),
	"verify":                 oneOf("verify_peer", "verify_none"),
	"server_name_indication": given,
	"cacertfile":             given,
	"certfile":               given,
	"keyfile":                given,
	"password":               given, // of the keyfile
	"password_file":          given,
	// These apply to AMQP 1.0.
	"hostname":       given,
	"sasl":           oneOf("plain", "anon", "external", "none"),
	"idle_time_out":  between(0, math.MaxInt32),
	"max_frame_size": between(512, math.MaxInt32),
	// These are accepted and have no effect.
	"fail_if_no_peer_cert":     oneOf("true", "false"),
	"transfer_limit_margin":    given,
	"depth":                    between(0, 255),
	"customize_hostname_check": given,
}

func given(s string) bool { return s != "" }

func between(least, most int) func(string) bool {
	return func(s string) bool {
		n, err := strconv.Atoi(s)
		return err == nil && least <= n && n <= most
	}
}

func oneOf(values ...string) func(string) bool {
	return func(s string) bool { return slices.Contains(values, strings.ToLower(s)) }
}

func (u URI) checkQuery() error {
	for _, name := range slices.Sorted(maps.Keys(u.query)) {
		valid := parameters[name]
		if valid != nil && slices.ContainsFunc(u.query[name], func(s string) bool { return !valid(s) }) {
			return fmt.Errorf("its parameter %s has an invalid value", name)
		}
	}
	if _, has := u.login.Password(); u.query.Has("password_file") && (has || u.login == nil) {
		return errors.New("with password_file it needs a user and no password")
	}
	if u.secure && u.query.Has("keyfile") && !u.query.Has("certfile") {
		return errors.New("with keyfile it needs certfile")
	}
	return nil
}

// unknown returns the parameters that are ignored, as RabbitMQ ignores those that it does not know.
func (u URI) unknown() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(u.query)), func(name string) bool { return parameters[name] != nil })
}

// number returns a numeric parameter.
func (u URI) number(name string, otherwise int) int {
	if n, err := strconv.Atoi(u.query.Get(name)); err == nil {
		return n
	}
	return otherwise
}
