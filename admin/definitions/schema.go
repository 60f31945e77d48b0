package definitions

import "encoding/json"

// schemaNode is a part of a JSON Schema.
type schemaNode map[string]any

// Schema returns a JSON Schema of a file, for editors. It knows the names and types of the fields;
// [CheckFiles] checks far more.
func Schema() []byte {
	root := fileShape.schema()
	root["$schema"] = "http://json-schema.org/draft-07/schema#"
	root["title"] = "Definitions of brokerd"
	root["type"] = "object"
	root["patternProperties"] = schemaNode{"^" + extensionPrefix: true}
	data, err := json.MarshalIndent(root, "", "  ")
	if err != nil {
		panic(err) // it has only strings, numbers, lists and maps
	}
	return append(data, '\n')
}

// jsonTypes are the types that the parser takes for each form.
var jsonTypes = map[form][]string{
	nameForm: {"string"}, proseForm: {"string"}, secretForm: {"string"}, wordForm: {"string"}, tagsForm: {"array", "string"},
	flagForm: {"boolean"}, integerForm: {"integer"}, listForm: {"array"}, objectForm: {"object"},
}

func (s *shape) schema() schemaNode {
	n := schemaNode{}
	if s.about != "" {
		n["description"] = s.about
	}
	switch types := append(append([]string(nil), jsonTypes[s.form]...), s.also...); len(types) {
	case 0:
	case 1:
		n["type"] = types[0]
	default:
		n["type"] = types
	}
	if len(s.words) > 0 {
		var values []any
		for _, word := range s.words {
			values = append(values, word)
		}
		if len(s.also) > 0 {
			values = append(values, nil)
		}
		n["enum"] = values
	}
	switch s.form {
	case listForm, tagsForm:
		n["items"] = s.element().schema()
	case objectForm:
		s.describeMembers(n)
	}
	return n
}

func (s *shape) describeMembers(n schemaNode) {
	properties := schemaNode{}
	var needed []string
	var cases []schemaNode
	for _, name := range s.names() {
		field := s.fields[name]
		properties[name] = field.schema()
		if field.required {
			needed = append(needed, name)
		}
		for _, component := range field.byComponent.names() {
			cases = append(cases, schemaNode{
				"if":   schemaNode{"properties": schemaNode{"component": schemaNode{"const": component}}, "required": []string{"component"}},
				"then": schemaNode{"properties": schemaNode{name: field.byComponent[component].schema()}},
			})
		}
	}
	if len(properties) > 0 {
		n["properties"] = properties
	}
	if len(needed) > 0 {
		n["required"] = needed
	}
	if len(cases) > 0 {
		n["allOf"] = cases
	}
	switch s.others {
	case nil:
		n["additionalProperties"] = false
	case anything:
	default:
		n["additionalProperties"] = s.others.schema()
	}
}
