package policy

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/dedup"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
)

// value is the value of a key. The key's domain says which field is used.
type value struct {
	number int64
	text   string
}

// domain is the set of values that a key accepts. They are integers unless text or boolean is set.
type domain struct {
	text, boolean bool
	check         func(value) bool // nil if only the type is checked
	want          string           // describes the valid values in errors about policies
	// refusal returns the end of RabbitMQ's reply text, an Erlang term, for an argument that fails
	// check. If it is nil, a declaration may have any value of the right type.
	refusal   func(value) string
	explained bool // the refusal of an argument quotes want instead
}

const (
	maxExpiry = 315_360_000_000 // ms, ten years
	maxLease  = 1<<31 - 1       // ms, over 24 days
	maxName   = 255             // bytes of an exchange name or routing key
	noBound   = -1              // as an upper bound: none
)

var (
	amount        = integer(0, noBound, "", "")
	positive      = integer(1, noBound, "", "")
	deliveryLimit = domain{check: func(value) bool { return true }, want: "an integer, where a negative one is no limit"}
	milliseconds  = integer(0, maxExpiry, "milliseconds", "value_too_large")
	lifetime      = integer(1, maxExpiry, "milliseconds", "value_too_large")
	queueLease    = explained(integer(1, maxLease, "milliseconds", ""))
	consumerLease = explained(integer(0, maxLease, "milliseconds, where 0 is no lease", ""))
	priorities    = integer(0, 255, "", "max_value_exceeded")
	cacheSize     = integer(1, dedup.MaxSize, "", "max_value_exceeded")
	segmentSize   = integer(0, 3_000_000_000, "bytes", "max_value_exceeded")
	filterSize    = integer(16, 255, "bytes", "filter_size_out_of_range")
	groupInFlight = explained(integer(1, 65535, "", "")) // the greatest prefetch count
	queueVersion  = unsupported("queue version", integer(1, 2, "", ""))

	strategy     = oneOf("invalid_dlx_strategy", "at-most-once", "at-least-once")
	overflow     = oneOf("invalid_overflow: want drop-head, reject-publish, reject-publish-dlx or block-publish", overflowNames...)
	retryType    = oneOf("invalid_delayed_retry_type", "disabled", "all", "failed", "returned")
	locator      = oneOf("invalid_queue_locator_arg", "client-local", "balanced", "random", "least-leaders", "min-masters")
	dispatch     = explained(oneOf("", "round-robin", "least-busy"))
	queueMode    = unsupported("queue mode", oneOf("", "default", "lazy"))
	anyQueueType = unsupported("queue type", oneOf("", typeClassic, typeQuorum, typeStream))

	boolean    = domain{boolean: true, check: func(value) bool { return true }, want: "true or false"}
	name       = domain{text: true, check: isName, want: fmt.Sprintf("a string of at most %d bytes", maxName)}
	expression = domain{text: true, check: isPattern, want: "a regular expression of RE2"}
	groupBy    = explained(textual("routing-key, correlation-id, group-id or header:NAME", "", isGroupBy))
	rate       = explained(textual(fmt.Sprintf("an integer from 1 to %d and /s, /m or /h, such as 100/s", queue.MaxRateCount), "", isRate))
	notEmpty   = textual("a string that is not empty", "empty_value", func(s string) bool { return s != "" })
	age        = textual("a number above 0 and a unit of Y, M, D, h, m or s", "invalid_max_age", ageSyntax.MatchString)
	ageSyntax  = regexp.MustCompile(`^0*[1-9][0-9]*[YMDhms]$`)
)

// overflowNames are indexed by queue.Overflow.
var overflowNames = []string{"drop-head", "reject-publish", "reject-publish-dlx", "block-publish"}

var retryTypes = map[string]queue.Retry{"all": {Failed: true, Returned: true}, "failed": {Failed: true}, "returned": {Returned: true}}

// read returns the value of an argument, and whether it has the domain's type.
func (d *domain) read(a wire.Value) (v value, typed bool) {
	switch {
	case d.text:
		return value{text: a.Str}, a.Kind == wire.KindString
	case d.boolean:
		return value{number: a.Int}, a.Kind == wire.KindBool
	}
	return value{number: a.Int}, a.IsInteger()
}

// integer returns the domain of the integers from low to high. outOfRange is RabbitMQ's word for a
// value outside it; negative numbers and zero have their own words.
func integer(low, high int64, remark, outOfRange string) domain {
	d := domain{want: fmt.Sprintf("an integer from %d to %d", low, high)}
	if high == noBound {
		d.want = fmt.Sprintf("an integer of %d or more", low)
	}
	if remark != "" {
		d.want += ", " + remark
	}
	d.check = func(v value) bool { return v.number >= low && (high == noBound || v.number <= high) }
	d.refusal = func(v value) string {
		why := outOfRange
		if v.number < 0 {
			why = "value_negative"
		} else if v.number == 0 && low == 1 {
			why = "value_zero"
		}
		return fmt.Sprintf("{%s,%d}", why, v.number)
	}
	return d
}

// textual returns the domain of the strings that valid accepts.
func textual(want, refusal string, valid func(string) bool) domain {
	return domain{
		text:    true,
		want:    want,
		check:   func(v value) bool { return valid(v.text) },
		refusal: func(value) string { return refusal },
	}
}

// oneOf returns the domain of the given words.
func oneOf(refusal string, words ...string) domain {
	last := len(words) - 1
	want := strings.Join(words[:last], ", ") + " or " + words[last]
	return textual(want, refusal, func(s string) bool { return slices.Contains(words, s) })
}

// explained returns d for an argument that RabbitMQ lacks, so its refusal can say what is allowed.
func explained(d domain) domain {
	d.explained = true
	return d
}

// unsupported returns d with a refusal that quotes the value.
func unsupported(what string, d domain) domain {
	d.refusal = func(v value) string {
		if d.text {
			return fmt.Sprintf(`"unsupported %s '%s'"`, what, strings.ReplaceAll(v.text, `"`, `\"`))
		}
		return fmt.Sprintf(`"unsupported %s '%d'"`, what, v.number)
	}
	return d
}

func isName(v value) bool { return len(v.text) <= maxName && utf8.ValidString(v.text) }

func isPattern(v value) bool {
	_, err := syntax.Parse(v.text, syntax.Perl)
	return err == nil
}

func isRate(s string) bool { return queue.ParseRate(s).Limits() }

func isGroupBy(s string) bool {
	if header, ok := strings.CutPrefix(s, "header:"); ok {
		return header != "" && isName(value{text: header})
	}
	return s == "routing-key" || s == "correlation-id" || s == "group-id"
}
