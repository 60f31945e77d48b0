package definitions

import (
	"maps"
	"slices"

	exchanges "github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	clusterpolicy "github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/units"
)

// form is what a field takes.
type form uint8

const (
	anyForm     form = iota // the value itself shows its type
	unreadForm              // accepted and not read
	nameForm                // text, of which "null" is an example like any other
	proseForm               // text that may have several lines
	secretForm              // text that no message shows
	wordForm                // text from a fixed set or syntax, or null
	tagsForm                // a list of names, or one text with commas
	flagForm                // true or false
	integerForm             // a whole number
	listForm
	objectForm
)

// shape describes a value of a file. YAML takes from it what an unquoted scalar means, and [Schema]
// is made of it. The parser does not depend on it; a test keeps the two alike.
type shape struct {
	form     form
	about    string   // for editors
	required bool     // in its object
	also     []string // further types of JSON that it takes, such as null
	words    []string // the values of a wordForm, if they are few
	item     *shape   // of a list
	fields   shapes   // of an object
	others   *shape   // of an object's other members; nil if it may have none
	// byComponent replaces the shape of a parameter's value, by the component beside it.
	byComponent shapes
}

type shapes map[string]*shape

var (
	anything = &shape{}
	unread   = &shape{form: unreadForm}
	anyName  = &shape{form: nameForm}
)

func described(f form, about string) *shape { return &shape{form: f, about: about} }

func oneOf(about string, words ...string) *shape {
	return &shape{form: wordForm, about: about, words: words}
}

func required(s *shape) *shape {
	c := *s
	c.required = true
	return &c
}

// or returns s with further types of JSON.
func (s *shape) or(types ...string) *shape {
	c := *s
	c.also = slices.Concat(s.also, types)
	return &c
}

func listOf(about string, item *shape) *shape {
	return &shape{form: listForm, about: about, item: item}
}

// record is an object with no other members than those of the groups. Null stands for a missing one.
func record(groups ...shapes) *shape {
	s := openRecord("", groups...)
	s.others = nil
	for name, field := range s.fields {
		if !field.required && field.form != anyForm && field.form != unreadForm {
			s.fields[name] = field.or("null")
		}
	}
	return s
}

// openRecord is an object that may have any other members too.
func openRecord(about string, groups ...shapes) *shape {
	s := &shape{form: objectForm, about: about, fields: shapes{}, others: anything}
	for _, g := range groups {
		maps.Copy(s.fields, g)
	}
	return s
}

// all gives several fields one shape.
func all(s *shape, names ...string) shapes {
	group := make(shapes, len(names))
	for _, name := range names {
		group[name] = s
	}
	return group
}

// member returns the shape of a member of an object.
func (s *shape) member(name string) *shape {
	switch {
	case s.fields[name] != nil:
		return s.fields[name]
	case s.others != nil:
		return s.others
	case s.form == anyForm:
		return anything
	}
	return unread // the parser reports the member, or its object
}

// element returns the shape of an element of a list.
func (s *shape) element() *shape {
	switch {
	case s.item != nil:
		return s.item
	case s.form == tagsForm:
		return anyName
	}
	return anything
}

// argumentShapes describes the arguments that the broker validates.
func argumentShapes(rules []clusterpolicy.ArgumentRule) shapes {
	forms := map[wire.Kind]form{wire.KindString: nameForm, wire.KindBool: flagForm, wire.KindInt64: integerForm}
	group := make(shapes, len(rules))
	for i := range rules {
		group[rules[i].Name] = described(forms[rules[i].Kind()], rules[i].Values())
	}
	return group
}

// policyKeyShapes describes the keys of a policy's definition.
func policyKeyShapes() shapes {
	group := shapes{}
	for _, key := range clusterpolicy.Keys() {
		group[key] = anyName
		if clusterpolicy.Accepts(key, []byte("1"), false) {
			group[key] = &shape{form: integerForm}
		}
	}
	for argument, s := range queueArguments.fields {
		key := clusterpolicy.KeyOfArgument(argument)
		if group[key] != nil {
			group[key] = s
		}
	}
	for key, s := range group {
		if s.form == integerForm && (units.OfKey(key, "1s") != nil || units.OfKey(key, "1MiB") != nil) {
			group[key] = s.or("string")
		}
	}
	return group
}

var (
	queueArguments = openRecord("The arguments of queue.declare.", argumentShapes(clusterpolicy.QueueArguments))

	exchangeArguments = openRecord("The arguments of exchange.declare.", argumentShapes(clusterpolicy.ExchangeArguments),
		all(anyName, "alternate-exchange", "hash-header", "hash-property", "x-hash-on", "x-algorithm", exchanges.DelayedTypeArgument, queueType),
		all(&shape{form: integerForm}, exchanges.HistoryLengthArgument, exchanges.MaxHopsArgument))

	inVHostField = shapes{"vhost": described(nameForm, "The virtual host. A file for one virtual host leaves it out.")}

	ownedField = shapes{ownerField: described(nameForm, "The owner that an export has found. An import gives it to objects that have none.")}

	limitsShape = &shape{form: objectForm, about: "Limits by name, such as max-connections.", also: []string{"array"}, others: &shape{form: integerForm}}

	vhostFields = shapes{
		"description":             described(proseForm, "What the virtual host is for."),
		"tags":                    described(tagsForm, "Labels for people and tools."),
		"default_queue_type":      described(wordForm, "The type of queues that are declared without one: classic, quorum or stream."),
		"tracing":                 described(flagForm, "Whether the firehose is on."),
		"protected_from_deletion": described(flagForm, "Whether deleting the virtual host is refused."),
		mergePolicies:             described(flagForm, "Whether all matching policies apply, not only the first."),
	}

	vhostShape = record(vhostFields, ownedField, shapes{"name": required(anyName), "metadata": record(vhostFields), "limits": limitsShape})

	policyFields = shapes{
		"pattern":    required(described(nameForm, "A regular expression for the names of queues and exchanges.")),
		"apply-to":   oneOf("The default is all.", "all", "queues", "exchanges", "classic_queues", "quorum_queues", "streams"),
		"priority":   described(integerForm, "Of several matching policies, the one with the highest priority applies."),
		"definition": required(openRecord("The settings.", policyKeyShapes())),
	}

	// parameterValues has only the keys that take names or arguments. Shovels and upstreams have more.
	parameterValues = shapes{
		operatorPolicy: record(policyFields),
		"shovel": openRecord("A shovel.", all(queueArguments, "src-queue-args", "dest-queue-args"),
			all(anyName, "src-queue", "src-exchange", "src-exchange-key", "src-exchange-queue", "src-address", "src-consumer-name",
				"dest-queue", "dest-exchange", "dest-exchange-key", "dest-address")),
		"federation-upstream":     openRecord("An upstream.", all(anyName, "exchange", "queue", "consumer-tag")),
		"federation-upstream-set": listOf("Upstreams.", openRecord("", all(anyName, "upstream", "exchange", "queue", "consumer-tag"))),
	}

	grantFields = shapes{
		"user":  required(anyName),
		"vhost": required(anyName),
		"write": required(described(nameForm, "A regular expression for what the user may publish to.")),
		"read":  required(described(nameForm, "A regular expression for what the user may consume from.")),
	}

	declaredFields = shapes{
		"name":                      required(anyName),
		"durable":                   described(flagForm, "Whether it survives a restart. The default is true."),
		"auto_delete":               described(flagForm, "Whether it is deleted once it is no longer used."),
		"policy":                    unread,
		"user_who_performed_action": unread,
	}
)

// emptyTable is the type that RabbitMQ writes for arguments if there are none.
const emptyTable = "array"

// itemShapes describe the items of each section.
var itemShapes = map[Kind]*shape{
	VHosts: vhostShape,
	Users: record(ownedField, shapes{
		"name":              required(anyName),
		"tags":              described(tagsForm, "Such as administrator, monitoring, policymaker or management."),
		"limits":            limitsShape,
		"password":          described(secretForm, "The password in plain text, instead of password_hash."),
		"password_hash":     described(wordForm, "The salted hash of the password, in base64."),
		"hashing_algorithm": described(wordForm, "Such as "+meta.HashSHA256+"."),
	}),
	Permissions: record(ownedField, grantFields, shapes{
		"configure": required(described(nameForm, "A regular expression for what the user may declare and delete.")),
	}),
	TopicPermissions: record(ownedField, grantFields, shapes{"exchange": required(anyName)}),
	Parameters: record(ownedField, inVHostField, shapes{
		"component":   required(described(nameForm, "Such as shovel, federation-upstream or operator_policy.")),
		"name":        required(anyName),
		"value":       {required: true, byComponent: parameterValues},
		disabledField: described(flagForm, "Whether a shovel or an upstream is stored without starting."),
		authorField:   described(nameForm, "The user with whose rights a shovel or an upstream runs."),
	}),
	GlobalParameters: record(ownedField, all(unread, "component", "vhost"), shapes{"name": required(anyName), "value": required(anything)}),
	Policies:         record(ownedField, inVHostField, policyFields, shapes{"name": required(anyName)}),
	Exchanges: record(ownedField, inVHostField, declaredFields, shapes{
		"type":      required(oneOf("How it routes.", exchanges.Names()...)),
		"internal":  described(flagForm, "Whether clients are kept from publishing to it."),
		"arguments": exchangeArguments.or(emptyTable),
	}),
	Queues: record(ownedField, inVHostField, declaredFields, shapes{
		"type":      oneOf("The same as the argument x-queue-type.", meta.TypeClassic, meta.TypeQuorum, meta.TypeStream, "undefined"),
		"arguments": queueArguments.or(emptyTable),
	}),
	Bindings: record(ownedField, inVHostField, shapes{
		"source":           required(described(nameForm, "The exchange that messages come from.")),
		"destination":      required(described(nameForm, "The queue or exchange that they go to.")),
		"destination_type": required(oneOf("What the destination is.", "queue", "exchange")),
		"routing_key":      described(nameForm, "The binding key. In YAML, put quotes around one that begins with # or *."),
		"arguments":        openRecord("For a headers exchange, x-match and the headers.", all(anyName, "x-match")).or(emptyTable),
		"properties_key":   unread,
	}),
	expectedRoutes: record(inVHostField, shapes{
		"exchange":    required(described(nameForm, `Where the message is published; "" is the default exchange.`)),
		"routing_key": described(nameForm, "The routing key of the message."),
		"headers":     openRecord("The headers of the message.", all(listOf("Further routing keys.", anyName), "CC", "BCC")).or(emptyTable),
		"queues":      required(listOf("All the queues that get the message; [] for none.", anyName)),
	}),
}

// fileShape describes the top level of a file.
var fileShape = func() *shape {
	s := record(all(unread, ignored...))
	s.fields[formatField] = oneOf("What the file describes.", formatCluster, formatVHost)
	for _, name := range OfOneVHost {
		s.fields[name] = vhostShape.fields[name]
	}
	for k, item := range itemShapes {
		s.fields[string(k)] = listOf("", item)
	}
	return s
}()

// names returns the names of an object's fields, sorted.
func (s *shape) names() []string { return s.fields.names() }

func (g shapes) names() []string { return slices.Sorted(maps.Keys(g)) }
