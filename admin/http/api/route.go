package api

import (
	nethttp "net/http"
	"net/url"
	"slices"
	"strings"
)

// handler serves a request. Its result is sent as JSON, except for the types in call.answer.
type handler func(c *call) (any, error)

// need is the access level that a route requires.
type need uint8

const (
	anybody    need = iota // without a login
	management             // any management tag
	monitoring             // monitoring or administrator
	administrator
	inVHost     // permissions in the path's vhost, or administrator
	policymaker // like inVHost, with the tag policymaker
)

// route is one method of a path.
type route struct {
	method string
	path   string // below /api; ":name" matches any segment
	need   need
	handle handler
	help   string
	// strange leaves a nonexistent vhost in the path to the handler.
	strange bool
}

// routeTable finds routes by the first segment of their paths.
type routeTable map[string][]*pathRoutes

// pathRoutes are the methods of one path.
type pathRoutes struct {
	segments []string
	methods  map[string]*route
}

func newRouteTable(list []route) routeTable {
	t := make(routeTable)
	for i := range list {
		r := &list[i]
		segments := strings.Split(r.path, "/")
		same := slices.IndexFunc(t[segments[0]], func(p *pathRoutes) bool { return slices.Equal(p.segments, segments) })
		if same < 0 {
			same = len(t[segments[0]])
			t[segments[0]] = append(t[segments[0]], &pathRoutes{segments, make(map[string]*route)})
		}
		t[segments[0]][same].methods[r.method] = r
	}
	return t
}

// find returns the first matching path and its parameters, or nil.
func (t routeTable) find(segments []string) (*pathRoutes, map[string]string) {
	if len(segments) == 0 {
		return nil, nil
	}
	for _, p := range t[segments[0]] {
		if params, ok := p.match(segments); ok {
			return p, params
		}
	}
	return nil, nil
}

func (p *pathRoutes) match(segments []string) (map[string]string, bool) {
	if len(segments) != len(p.segments) {
		return nil, false
	}
	params := make(map[string]string)
	for i, s := range p.segments {
		if name, ok := strings.CutPrefix(s, ":"); ok {
			params[name] = segments[i]
		} else if s != segments[i] {
			return nil, false
		}
	}
	return params, true
}

// allow lists the methods of a path as the header Allow does.
func (p *pathRoutes) allow() string {
	var list []string
	if p.methods[nethttp.MethodGet] != nil {
		list = append(list, "HEAD")
	}
	for _, m := range []string{nethttp.MethodGet, nethttp.MethodPost, nethttp.MethodPut, nethttp.MethodDelete} {
		if p.methods[m] != nil {
			list = append(list, m)
		}
	}
	return strings.Join(append(list, nethttp.MethodOptions), ", ")
}

// rawPath returns the undecoded path. Package url would keep the fragment that some clients send.
func rawPath(r *nethttp.Request) string {
	if !strings.HasPrefix(r.RequestURI, "/") {
		return r.URL.EscapedPath()
	}
	path, _, _ := strings.Cut(r.RequestURI, "#")
	path, _, _ = strings.Cut(path, "?")
	return path
}

// segments splits and decodes a raw path, and ignores a trailing slash. Like RabbitMQ it resolves
// even encoded "." and "..", so queues with these names are unreachable. ok is false for a bad
// escape.
func segments(path string) (list []string, ok bool) {
	path = strings.TrimSuffix(strings.TrimPrefix(path, "/"), "/")
	for s := range strings.SplitSeq(path, "/") {
		s, err := url.PathUnescape(s)
		if err != nil {
			return nil, false
		}
		switch s {
		case ".":
		case "..":
			list = list[:max(len(list)-1, 0)]
		default:
			list = append(list, s)
		}
	}
	return list, true
}
