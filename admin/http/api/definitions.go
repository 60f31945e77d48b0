package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	nethttp "net/http"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/internal/jsonsize"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// getDefinitions exports the definitions of the cluster, or of the virtual host of the path.
func getDefinitions(c *call) (any, error) {
	vhost, one := c.params["vhost"]
	if one && c.state().VHost(vhost) == nil {
		return nil, bad("vhost_not_found")
	}
	r, err := adminv1.NewDefinitionServiceClient(c.admin).ExportDefinitions(c.ctx(), &adminv1.ExportDefinitionsRequest{
		Vhost: vhost, AllFields: c.likeRabbitMQ(), ForRabbitmq: c.query.Get("for") == "rabbitmq"})
	if err != nil {
		return nil, err
	}
	if file := c.query.Get("download"); file != "" {
		c.w.Header().Set("Content-Disposition", "attachment; filename="+strconv.Quote(file))
	}
	sum := sha256.Sum256(r.GetDefinitions())
	c.w.Header().Set("ETag", `"`+hex.EncodeToString(sum[:16])+`"`)
	return rawJSON(bytes.TrimSpace(r.GetDefinitions())), nil
}

// upload returns the file of a request: its body, or the part "file" of a form.
func (c *call) upload() ([]byte, error) {
	body, err := c.read()
	if err != nil {
		return nil, err
	}
	kind, params, err := mime.ParseMediaType(c.r.Header.Get("Content-Type"))
	if err != nil || kind != "multipart/form-data" {
		return body, nil
	}
	form := multipart.NewReader(bytes.NewReader(body), params["boundary"])
	for {
		part, err := form.NextPart()
		if err != nil {
			return nil, errNoDefinitions
		}
		if part.FormName() == "file" {
			return io.ReadAll(part)
		}
	}
}

var errNoDefinitions = bad("failed_to_parse_json")

// ofVHost are the sections that the definitions of one virtual host have.
var ofVHost = []string{"parameters", "policies", "queues", "exchanges", "bindings"}

// postDefinitions validates before it changes anything. As in RabbitMQ, it ignores conflicts.
func postDefinitions(c *call) (any, error) {
	r, _, err := c.planImport(c.params["vhost"])
	if r == nil || err != nil {
		return nil, err
	}
	done, err := adminv1.NewDefinitionServiceClient(c.admin).ImportDefinitions(c.ctx(), r)
	c.warn(done.GetPlan().GetWarnings())
	return nil, err
}

// planImport reads and checks uploaded definitions. The request is nil if there are none.
func (c *call) planImport(vhost string) (*adminv1.ImportDefinitionsRequest, *adminv1.DefinitionPlan, error) {
	file, err := c.upload()
	if err != nil {
		return nil, nil, err
	}
	sections := trim(file)
	if len(sections) == 0 || string(sections) == "null" {
		return nil, nil, nil
	}
	if sections[0] != '{' || !utf8.Valid(sections) || !json.Valid(sections) {
		return nil, nil, errNoDefinitions
	}
	r := &adminv1.ImportDefinitionsRequest{Definitions: file, Vhost: vhost, SkipInvalid: true}
	if r.Vhost != "" {
		if r.Definitions, err = inOneVHost(c.ctx(), sections); err != nil {
			return nil, nil, err
		}
	}
	diff, err := adminv1.NewDefinitionServiceClient(c.admin).DiffDefinitions(c.ctx(), &adminv1.DiffDefinitionsRequest{Definitions: r.Definitions, Vhost: r.Vhost})
	return r, diff.GetPlan(), err
}

// maxWarnings bounds the bytes of warnings in an answer. Proxies refuse headers beyond 4 KiB.
const maxWarnings = 2 << 10

// warn puts warnings into headers, because clients expect an answer without a body.
func (c *call) warn(warnings []string) {
	size, name := 0, "Warning"
	if c.begun {
		name = nethttp.TrailerPrefix + name
	}
	for i, w := range warnings {
		value := "299 - " + strconv.QuoteToASCII(w)
		if size += len(value); size > maxWarnings {
			c.w.Header().Add(name, fmt.Sprintf(`299 - "%d more; a diff shows them (%s)"`, len(warnings)-i, shell.Help("definitions diff")))
			return
		}
		c.w.Header().Add(name, value)
	}
}

// noteCut warns once that the response leaves something out.
func (c *call) noteCut(what string) {
	if !slices.Contains(c.cuts, what) {
		c.cuts = append(c.cuts, what)
	}
}

// inOneVHost reduces definitions to one vhost, by dropping global sections and vhost fields.
// sections must be a valid JSON object. Only one definition is decoded at a time.
func inOneVHost(ctx context.Context, sections []byte) ([]byte, error) {
	file := map[string]json.RawMessage{"rabbitmq_definition_format": []byte(`"single_virtual_host"`)}
	err := eachValue(ctx, sections, func(name string, v json.RawMessage) (err error) {
		if slices.Contains(definitions.OfOneVHost, name) {
			file[name] = v
		} else if slices.Contains(ofVHost, name) && v[0] == '[' {
			file[name], err = withoutVHosts(ctx, v)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(file)
}

// withoutVHosts removes the member vhost from the objects in a list.
func withoutVHosts(ctx context.Context, list []byte) ([]byte, error) {
	out := []byte("[")
	err := eachValue(ctx, list, func(_ string, item json.RawMessage) error {
		if jsonsize.Values(item) > wire.MaxRequestValues {
			return errTooWide
		}
		v, err := decode(item)
		if m, ok := v.(map[string]any); ok {
			delete(m, "vhost")
		}
		out = append(appendJSON(out, v), ',')
		return err
	})
	return append(bytes.TrimSuffix(out, []byte(",")), ']'), err
}

// eachValue visits the members of a JSON object or the elements of an array, until ctx ends.
func eachValue(ctx context.Context, data []byte, visit func(name string, v json.RawMessage) error) error {
	d := json.NewDecoder(bytes.NewReader(data))
	open, err := d.Token()
	for err == nil && d.More() {
		var key json.Token
		if open == json.Delim('{') {
			key, err = d.Token()
		}
		var v json.RawMessage
		if err = cmp.Or(err, d.Decode(&v), ctx.Err()); err == nil {
			name, _ := key.(string)
			err = visit(name, v)
		}
	}
	return err
}
