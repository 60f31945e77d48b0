package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/jsonsize"
	"github.com/brokerd/brokerd/internal/pcre"
)

// ArgumentError reports invalid input to an administrative operation. Nothing was changed.
type ArgumentError struct {
	Entity string // such as "vhost", "user" or "policy"
	Field  string // its name in RabbitMQ's definitions, or a policy key
	Value  string // the rejected value, shortened; empty for secrets
	Want   string // describes the valid values
}

// Error returns one line for the operator.
func (e *ArgumentError) Error() string {
	if e.Value == "" {
		return fmt.Sprintf("%s: %s: want %s", e.Entity, e.Field, e.Want)
	}
	return fmt.Sprintf("%s: %s: got %s, want %s", e.Entity, e.Field, e.Value, e.Want)
}

// argumentError makes an *ArgumentError for a value that may be shown.
func argumentError(entity, field, value, want string) error {
	const most = 80
	if len(value) > most {
		value = strings.ToValidUTF8(value[:most], "") + "..."
	}
	return &ArgumentError{Entity: entity, Field: field, Value: fmt.Sprintf("%q", value), Want: want}
}

// Size limits for administrative input.
const (
	maxName        = 255 // bytes; a user's name must fit into the property user-id
	maxDescription = 4096
	maxTags        = 64
	maxPattern     = 4096
)

// printable reports whether s is UTF-8 without control characters.
func printable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

func checkName(entity, field, name string) error {
	if name == "" || len(name) > maxName || !printable(name) {
		return argumentError(entity, field, name, fmt.Sprintf("1 to %d bytes of UTF-8 without control characters", maxName))
	}
	return nil
}

// checkTags checks the tags of a vhost or user. RabbitMQ's older definitions have them as one
// string with commas, so a comma in a tag would not survive.
func checkTags(entity string, tags []string) error {
	if len(tags) > maxTags {
		return argumentError(entity, "tags", fmt.Sprintf("%d tags", len(tags)), fmt.Sprintf("at most %d", maxTags))
	}
	for _, t := range tags {
		if len(t) > maxName || !printable(t) {
			return errTag(entity, t)
		}
	}
	return nil
}

func errTag(entity, tag string) error {
	return argumentError(entity, "tags", tag, fmt.Sprintf("1 to %d bytes of UTF-8 without spaces, commas and control characters", maxName))
}

// CheckPlainTags refuses tags that are probably mistakes, although RabbitMQ stores them.
func CheckPlainTags(entity string, tags []string) error {
	if err := checkTags(entity, tags); err != nil {
		return err
	}
	for i, t := range tags {
		if t == "" || strings.ContainsAny(t, ", ") {
			return errTag(entity, t)
		}
		if slices.Contains(tags[:i], t) {
			return argumentError(entity, "tags", t, "each tag once")
		}
	}
	return nil
}

// admitTags is CheckPlainTags, with only a warning for RabbitMQ's tools and for a restore.
func (ad *Admin) admitTags(ctx context.Context, entity string, tags []string) error {
	err := CheckPlainTags(entity, tags)
	if err == nil || !(ad.ToolsLikeRabbitMQ() || Restores(ctx)) {
		return err
	}
	ad.broker.log.Warn("a tag may be a mistake", "error", err)
	return checkTags(entity, tags)
}

// checkPattern checks a regular expression of a permission. What does not compile would deny
// everything.
func checkPattern(entity, field, expr string) error {
	want := fmt.Sprintf("a regular expression of at most %d bytes", maxPattern)
	if len(expr) > maxPattern {
		return argumentError(entity, field, expr, want)
	}
	if err := pcre.Check(expr); err != nil {
		return argumentError(entity, field, expr, want+"; "+err.Error())
	}
	return nil
}

// checkQueueTypeName checks the default queue type of a vhost; empty stands for none.
func checkQueueTypeName(entity, field, name string) error {
	if name != "" && name != typeClassic && name != typeQuorum && name != typeStream {
		return argumentError(entity, field, name, "classic, quorum or stream")
	}
	return nil
}

// checkParameter checks a runtime parameter that is stored as it comes.
func checkParameter(ctx context.Context, p *meta.Parameter) error {
	if err := checkName("parameter", "name", p.Name); err != nil {
		return err
	}
	if !Restores(ctx) && (len(p.Value) > wire.MaxTableLen || jsonsize.Values(p.Value) > wire.MaxValues) {
		return &ArgumentError{Entity: "parameter", Field: "value",
			Want: fmt.Sprintf("at most %d bytes and %d values", wire.MaxTableLen, wire.MaxValues)}
	}
	// Global parameters have no component.
	if p.VHost != "" {
		if err := checkName("parameter", "component", p.Component); err != nil {
			return err
		}
	}
	switch p.Component {
	case "policy", "operator_policy":
		return argumentError("parameter", "component", p.Component, "a policy to be set as a policy")
	case UserLimitsComponent:
		return argumentError("parameter", "component", p.Component, "the limits of a user to be set as such")
	case VHostLimitsComponent:
		if p.Name != VHostLimitsName {
			return argumentError("parameter", "name", p.Name, VHostLimitsName)
		}
	}
	return nil
}

// errAlternatives refuses a password beside a hash.
var errAlternatives = &ArgumentError{Entity: "user", Field: "password", Want: "a password or a password_hash, not both"}
