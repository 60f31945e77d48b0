package rabbit

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/node/config"
)

// conversion turns a value of RabbitMQ into one of brokerd. Package config checks its range.
type conversion func(string) (string, error)

func same(s string) (string, error) { return s, nil }

func oneOf(values map[string]string) conversion {
	return func(s string) (string, error) {
		if v, ok := values[s]; ok {
			return v, nil
		}
		return "", fmt.Errorf("%q is none of %s", s, strings.Join(slices.Sorted(maps.Keys(values)), ", "))
	}
}

func either(yes, no string) conversion { return oneOf(map[string]string{"true": yes, "false": no}) }

func whole(convert func(uint64) string) conversion {
	return func(s string) (string, error) {
		n, err := strconv.ParseUint(s, 10, 63)
		if err != nil {
			return "", fmt.Errorf("%q is not a whole number", s)
		}
		return convert(n), nil
	}
}

func withUnit(unit string) conversion {
	return whole(func(n uint64) string { return fmt.Sprint(n, unit) })
}

// limit converts a limit that RabbitMQ can lift, while brokerd has a largest one.
func limit(most uint64, lifted string) conversion {
	return func(s string) (string, error) {
		if s == lifted {
			return fmt.Sprint(most), nil
		}
		return whole(func(n uint64) string { return fmt.Sprint(min(n, most)) })(s)
	}
}

// ConsumerTimeout translates consumer_timeout, and rounds it up to seconds. People write huge values to
// switch the timeout off.
func ConsumerTimeout(s string) (string, error) {
	if s == "undefined" || s == "infinity" || s == "false" {
		return "0", nil
	}
	return whole(func(ms uint64) string {
		if ms > 30*24*3600*1000 {
			return "0"
		}
		return fmt.Sprint((ms+999)/1000, "s")
	})(s)
}

var sizeForm = regexp.MustCompile(`^(\d+(?:\.\d+)?) *(?:([kmgtp])(i?))?b?$`)

// size converts a size, in which GB and G are decimal and GiB and Gi binary. It raises one that is
// not 0 to least.
func size(least float64) conversion {
	return func(s string) (string, error) {
		m := sizeForm.FindStringSubmatch(strings.ToLower(s))
		if m == nil {
			return "", fmt.Errorf("%q is not a size such as 2GB or 512MiB", s)
		}
		n, err := strconv.ParseFloat(m[1], 64)
		base := 1000.0
		if m[3] != "" {
			base = 1024
		}
		if n *= math.Pow(base, float64(strings.Index(" kmgtp", m[2]))); n > 0 {
			n = max(n, least)
		}
		return fmt.Sprintf("%.0f", n), err
	}
}

func memorySize(s string) (string, error) {
	bytes, err := size(64 << 20)(s)
	if bytes == "0" {
		return config.BlockPublishers, err
	}
	return bytes, err
}

func fraction(s string) (float64, error) {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || f < 0 || math.IsNaN(f) {
		return 0, fmt.Errorf("%q is not a number such as 0.6", s)
	}
	return f, nil
}

func percentage(s string) (string, error) {
	f, err := fraction(s)
	if f > 0 {
		f = max(f, 0.01)
	}
	return fmt.Sprintf("%.0f%%", f*100), err
}

// timesMemory converts a multiple of the memory of this machine to bytes.
func (t *translator) timesMemory(s string) (string, error) {
	f, err := fraction(s)
	total, unknown := config.TotalMemory()
	if given, ok := t.Presets["memory.total"].Value.(string); ok {
		total, unknown = strconv.ParseInt(given, 10, 64)
	}
	return fmt.Sprintf("%.0f", f*float64(total)), errors.Join(err, unknown)
}

// file converts a path, which may be in double quotes, or none.
func file(s string) (string, error) {
	if s == "none" {
		return "", nil
	}
	return strings.Trim(s, `"`), nil
}

func urlPath(s string) (string, error) {
	return strings.TrimSuffix("/"+strings.Trim(s, `/"`), "/"), nil
}

// credential refuses what would otherwise become a password that stands in the file.
func credential(s string) (string, error) {
	if strings.HasPrefix(s, "encrypted:") {
		return "", errors.New("an encrypted value needs " + decoderKey + " in advanced.config")
	}
	return s, nil
}
