package definitions

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"

	"go.yaml.in/yaml/v3"
)

// ToYAML converts an export to YAML, and keeps the order of its members.
func ToYAML(export []byte) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(export))
	d.UseNumber()
	root, err := nextNode(d)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	err = errors.Join(e.Encode(root), e.Close())
	return b.Bytes(), err
}

// FitsYAML reports whether a YAML file is small enough to be imported.
func FitsYAML(data []byte) bool { return len(data) <= maxYAMLFile && mostNodes(data) <= maxYAMLNodes }

var (
	// plainWord matches text that needs no quotes, unless it matches yamlKeyword too.
	plainWord   = regexp.MustCompile(`^[A-Za-z/][A-Za-z0-9_./-]*$`)
	yamlKeyword = regexp.MustCompile(`^(?i:true|false|null|yes|no|on|off|y|n)$`)
)

// nextNode converts the next value or name of d.
func nextNode(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(token)}
	switch token := token.(type) {
	case json.Delim:
		return collectionNode(d, token)
	case nil:
		n.Value = "null"
	case string:
		if !plainWord.MatchString(token) || yamlKeyword.MatchString(token) {
			n.Style = yaml.DoubleQuotedStyle
		}
	case json.Number:
		// A parameter keeps a number as it was typed, such as 1.50, which the reader finds unclear.
		if f, err := strconv.ParseFloat(n.Value, 64); err == nil && !isShortest(n.Value) {
			n.Value = string(appendFloat(nil, f))
		}
	}
	return n, nil
}

// collectionNode converts the rest of the object or array that has begun with opening.
func collectionNode(d *json.Decoder, opening json.Delim) (*yaml.Node, error) {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	if opening == '{' {
		n.Kind = yaml.MappingNode
	}
	for d.More() {
		child, err := nextNode(d)
		if err != nil {
			return nil, err
		}
		n.Content = append(n.Content, child)
	}
	_, err := d.Token()
	return n, err
}
