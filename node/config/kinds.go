package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/brokerd/brokerd/internal/units"
)

// kind is the type of a key together with the field that its values go to.
type kind struct {
	typ     string
	allowed string
	// parse validates and stores a value. The caller adds key, value and allowed to its error.
	parse func(c *Config, v value) error
	// format returns the stored value, as parse would accept it.
	format func(c *Config) value
}

// value is a value as it was written, before it has a type.
type value struct {
	items  []string // one item unless list
	list   bool
	quoted bool // certainly meant as text: not a number, boolean or date of the YAML file
}

func scalar(s string) value { return value{items: []string{s}, quoted: true} }

func (v value) String() string { return strings.Join(v.items, ",") }

// one returns the only item of v.
func (v value) one() (string, error) {
	if v.list && len(v.items) != 1 {
		return "", errors.New("a list is not accepted here")
	}
	return v.items[0], nil
}

// single adapts the parser of a kind that accepts no list.
func single(parse func(c *Config, s string) error) func(*Config, value) error {
	return func(c *Config, v value) error {
		s, err := v.one()
		if err != nil {
			return err
		}
		return parse(c, s)
	}
}

// split returns the items of a list, which may also be written with commas.
func (v value) split() []string {
	if v.list {
		return slices.Concat(v.items) // a copy, nil if empty
	}
	if strings.TrimSpace(v.items[0]) == "" {
		return nil
	}
	var items []string
	for part := range strings.SplitSeq(v.items[0], ",") {
		items = append(items, strings.TrimSpace(part))
	}
	return items
}

var errNotText = errors.New("not text in YAML, put it in quotes")

func text(field func(*Config) *string, shortest, longest int) kind {
	allowed := fmt.Sprintf("text of %d to %d bytes", shortest, longest)
	return kind{
		typ:     "text",
		allowed: allowed,
		parse: func(c *Config, v value) error {
			s, err := v.one()
			if err != nil {
				return err
			}
			switch {
			case !v.quoted:
				return errNotText
			case !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl):
				return errors.New("control characters")
			case len(s) < shortest || len(s) > longest:
				return errors.New("wrong length")
			}
			*field(c) = s
			return nil
		},
		format: func(c *Config) value { return scalar(*field(c)) },
	}
}

func name(field func(*Config) *string) kind {
	k := text(field, 1, 255)
	inner := k.parse
	k.allowed = "1 to 255 letters, digits and . _ @ -"
	k.parse = func(c *Config, v value) error {
		if err := inner(c, v); err != nil {
			return err
		}
		if !validName(*field(c)) {
			return errors.New("not a name")
		}
		return nil
	}
	return k
}

func validName(s string) bool {
	return s != "" && len(s) <= 255 && !strings.ContainsFunc(s, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("._@-", r))
	})
}

// stringList is a list of strings that check accepts.
func stringList(field func(*Config) *[]string, allowed string, check func(v value, items []string) error) kind {
	return kind{
		typ:     "list",
		allowed: allowed,
		parse: func(c *Config, v value) error {
			*field(c) = v.split()
			return check(v, *field(c))
		},
		format: func(c *Config) value { return value{items: *field(c), list: true, quoted: true} },
	}
}

func names(field func(*Config) *[]string) kind {
	return stringList(field, "a list of names, or an empty list", func(v value, items []string) error {
		if !v.quoted {
			return errNotText
		}
		for _, item := range items {
			if item == "" || len(item) > 255 {
				return fmt.Errorf("%q is not a name", item)
			}
		}
		return nil
	})
}

// subset is a list of at least one of the choices.
func subset(field func(*Config) *[]string, choices ...string) kind {
	return stringList(field, "one or more of "+strings.Join(choices, ", "), func(_ value, items []string) error {
		if len(items) == 0 {
			return errors.New("empty")
		}
		for _, item := range items {
			if !slices.Contains(choices, item) {
				return unknownChoice(item, choices)
			}
		}
		return nil
	})
}

var plainPath = regexp.MustCompile(`^(/[\w~-][\w.~-]*)*$`)

func pathPrefix(field func(*Config) *string) kind {
	k := text(field, 0, 255)
	inner := k.parse
	k.allowed = "a path such as /broker, or empty"
	k.parse = func(c *Config, v value) error {
		if !plainPath.MatchString(v.String()) {
			return errors.New("not a path")
		}
		return inner(c, v)
	}
	return k
}

// IsOrigin reports whether a list of origins accepts item.
func IsOrigin(item string) bool {
	u, err := url.Parse(item)
	return item == "*" || err == nil && u.Scheme != "" && u.Host != "" && u.Scheme+"://"+u.Host == item
}

// origins are schemes, hosts and ports as browsers send them, or "*" for any.
func origins(field func(*Config) *[]string) kind {
	return stringList(field, "a list of origins, such as https://ops.example.com, or `*`, or an empty list", func(_ value, items []string) error {
		for _, item := range items {
			if !IsOrigin(item) {
				return fmt.Errorf("%q is not an origin", item)
			}
		}
		return nil
	})
}

func addresses(field func(*Config) *[]string) kind {
	return stringList(field, "a list of host:port, such as 127.0.0.1:5672, [::1]:5672 or :5672", func(_ value, items []string) error {
		for i, item := range items {
			if err := checkAddress(item); err != nil {
				return err
			}
			if slices.Contains(items[:i], item) {
				return fmt.Errorf("%q is there twice", item)
			}
		}
		return nil
	})
}

// address is one address, or empty for off.
func address(field func(*Config) *string, off string) kind {
	return kind{
		typ:     "text",
		allowed: "host:port, or empty for " + off,
		parse: single(func(c *Config, s string) error {
			if s != "" {
				if err := checkAddress(s); err != nil {
					return err
				}
			}
			*field(c) = s
			return nil
		}),
		format: func(c *Config) value { return scalar(*field(c)) },
	}
}

func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if _, numeric := strconv.ParseUint(address, 10, 16); numeric == nil {
		return fmt.Errorf("%q is not host:port, did you mean 127.0.0.1:%s?", address, address)
	}
	if wrong, ok := errors.AsType[*net.AddrError](err); ok {
		return fmt.Errorf("%q is not host:port (%s)", address, wrong.Err)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || port != strconv.FormatUint(n, 10) {
		return fmt.Errorf("%q has no valid port", address)
	}
	switch _, err := netip.ParseAddr(host); {
	case host == "*":
		return fmt.Errorf("%q has no valid host, write %q for every interface", address, ":"+port)
	case strings.ContainsFunc(host, func(r rune) bool {
		return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(`/*?@"'\\`, r)
	}),
		err != nil && host != "" && strings.Trim(host, "0123456789.") == "":
		return fmt.Errorf("%q has no valid host", address)
	}
	return nil
}

// networks is a list of address ranges. An address alone is the range of just that.
func networks(field func(*Config) *[]netip.Prefix) kind {
	return kind{
		typ:     "list",
		allowed: "an empty list, or networks such as 10.0.0.0/8, 192.0.2.7 or fd00::/8",
		parse: func(c *Config, v value) error {
			var list []netip.Prefix
			for _, item := range v.split() {
				p, err := netip.ParsePrefix(item)
				if a, aerr := netip.ParseAddr(item); aerr == nil {
					p, err = netip.PrefixFrom(a, a.BitLen()), nil
				}
				if err != nil || p.Addr().Zone() != "" || p.Addr().Is4In6() {
					return fmt.Errorf("%q is not a network", item)
				}
				list = append(list, p.Masked())
			}
			*field(c) = list
			return nil
		},
		format: func(c *Config) value {
			v := value{list: true, quoted: true}
			for _, p := range *field(c) {
				v.items = append(v.items, p.String())
			}
			return v
		},
	}
}

type integer interface {
	~int | ~int64 | ~uint16 | ~uint32
}

func number[T integer](field func(*Config) *T, least, most int64) kind {
	return kind{
		typ:     "number",
		allowed: fmt.Sprintf("%d to %d", least, most),
		parse: single(func(c *Config, s string) error {
			n, err := strconv.ParseInt(s, 10, 64)
			if errors.Is(err, strconv.ErrSyntax) {
				return errors.New("not a whole number")
			}
			if err != nil || n < least || n > most {
				return errOutOfRange
			}
			*field(c) = T(n)
			return nil
		}),
		format: func(c *Config) value {
			return value{items: []string{strconv.FormatInt(int64(*field(c)), 10)}}
		},
	}
}

var errOutOfRange = errors.New("out of range")

// size is a number of bytes. If zero is not empty, 0 is allowed too and means that.
func size[T integer](field func(*Config) *T, least, most int64, zero string) kind {
	allowed := fmt.Sprintf("%s to %s", formatSize(least), formatSize(most))
	if zero != "" {
		allowed += ", or 0 for " + zero
	}
	return kind{
		typ:     "size",
		allowed: allowed,
		parse: single(func(c *Config, s string) error {
			n, err := parseSize(s)
			if err != nil {
				return err
			}
			if (n < least || n > most) && (n != 0 || zero == "") {
				return errOutOfRange
			}
			*field(c) = T(n)
			return nil
		}),
		format: func(c *Config) value { return scalar(formatSize(int64(*field(c)))) },
	}
}

var sizeUnits = []struct {
	suffix string
	bytes  int64
}{{"TiB", tib}, {"GiB", gib}, {"MiB", mib}, {"KiB", kib}}

// parseSize refuses a fraction without a unit, which is meant as a share and would become 0.
func parseSize(s string) (int64, error) {
	n, err := units.Size(s)
	if _, unit, _ := quantity(s); err != nil || unit == "" && strings.Contains(s, ".") {
		return 0, notSize(s)
	}
	return n, nil
}

func formatSize(n int64) string {
	for _, u := range sizeUnits {
		if n != 0 && n%u.bytes == 0 {
			return strconv.FormatInt(n/u.bytes, 10) + u.suffix
		}
	}
	return strconv.FormatInt(n, 10)
}

// duration is a multiple of step, unless that is 0. A non-empty zero allows 0 and describes it.
func duration(field func(*Config) *time.Duration, step, least, most time.Duration, zero string) kind {
	allowed := fmt.Sprintf("%s to %s", formatDuration(least), formatDuration(most))
	if step != 0 {
		allowed += " in steps of " + formatDuration(step)
	}
	if zero != "" {
		allowed += ", or 0 for " + zero
	}
	return kind{
		typ:     "duration",
		allowed: allowed,
		parse: single(func(c *Config, s string) error {
			d, err := units.Duration(s)
			if err != nil {
				return notDuration(s)
			}
			if (d < least || d > most || step != 0 && d%step != 0) && (d != 0 || zero == "") {
				return errOutOfRange
			}
			*field(c) = d
			return nil
		}),
		format: func(c *Config) value { return scalar(formatDuration(*field(c))) },
	}
}

// formatDuration is Duration.String without trailing zero units: 1m instead of 1m0s.
func formatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

func boolean(field func(*Config) *bool) kind {
	return kind{
		typ:     "flag",
		allowed: "true or false",
		parse: single(func(c *Config, s string) error {
			if s != "true" && s != "false" {
				return notBoolean(s)
			}
			*field(c) = s == "true"
			return nil
		}),
		format: func(c *Config) value { return value{items: []string{strconv.FormatBool(*field(c))}} },
	}
}

func choice[T ~string](field func(*Config) *T, choices ...T) kind {
	list := make([]string, len(choices))
	for i, c := range choices {
		list[i] = string(c)
	}
	return kind{
		typ:     "choice",
		allowed: strings.Join(list, ", "),
		parse: single(func(c *Config, s string) error {
			if !slices.Contains(list, s) {
				return unknownChoice(s, list)
			}
			*field(c) = T(s)
			return nil
		}),
		format: func(c *Config) value { return scalar(string(*field(c))) },
	}
}

func unknownChoice(s string, choices []string) error {
	if near := cmp.Or(Nearest(s, choices), extended(s, choices)); near != "" {
		return fmt.Errorf("unknown, did you mean %s?", near)
	}
	return errors.New("unknown")
}

func level() kind {
	list := []string{"debug", "info", "warn", "error"}
	return kind{
		typ:     "choice",
		allowed: strings.Join(list, ", "),
		parse: single(func(c *Config, s string) error {
			if !slices.Contains(list, s) {
				return unknownChoice(s, list)
			}
			return c.Log.Level.UnmarshalText([]byte(s))
		}),
		format: func(c *Config) value { return scalar(strings.ToLower(c.Log.Level.String())) },
	}
}

// percent is a whole number of percent, with or without the sign.
func percent(field func(*Config) *int) kind {
	return kind{
		typ:     "percentage",
		allowed: "1% to 100%",
		parse: single(func(c *Config, s string) error {
			n, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(s, "%")))
			switch {
			case errors.Is(err, strconv.ErrSyntax):
				return errors.New("not a whole number of percent")
			case err != nil || n < 1 || n > 100:
				return errOutOfRange
			}
			*field(c) = n
			return nil
		}),
		format: func(c *Config) value { return scalar(strconv.Itoa(*field(c)) + "%") },
	}
}
