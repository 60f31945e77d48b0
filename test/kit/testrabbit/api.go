package testrabbit

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"testing"

	"github.com/brokerd/brokerd/test/kit/memnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// URI returns the AMQP URI with which guest connects to a vhost.
func (s *Server) URI(vhost string) string {
	return "amqp://guest:guest@" + s.AMQP + "/" + url.PathEscape(vhost)
}

// URL returns the URL of the management listener, with guest's login.
func (s *Server) URL() string { return "http://guest:guest@" + s.HTTP }

// AddVHost creates a vhost in which guest may do everything, and returns its URI.
func (s *Server) AddVHost(t testing.TB, name string) string {
	t.Helper()
	s.API(t, "PUT", "vhosts/"+url.PathEscape(name), `{}`, nil)
	s.API(t, "PUT", "permissions/"+url.PathEscape(name)+"/guest", `{"configure":".*","write":".*","read":".*"}`, nil)
	return s.URI(name)
}

// API calls the management API at a path below /api/, and fails the test unless the call succeeds.
// body is nil, JSON text as a string, or a value to encode. answer may be nil.
func (s *Server) API(t testing.TB, method, path string, body, answer any) {
	t.Helper()
	if err := s.Call(method, path, body, answer); err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
}

// Refusal is an error response of the management API.
type Refusal struct {
	Status int
	Body   string
}

func (r *Refusal) Error() string { return http.StatusText(r.Status) + ": " + r.Body }

// Call is API for a call that may fail.
func (s *Server) Call(method, path string, body, answer any) (err error) {
	var content []byte
	if text, ok := body.(string); ok || body == nil {
		content = []byte(text)
	} else if content, err = json.Marshal(body); err != nil {
		return err
	}
	request, err := http.NewRequest(method, s.URL()+"/api/"+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Close = true // an idle connection would count as a leaked goroutine
	client := http.Client{Timeout: 4 * testwait.Patience, Transport: &http.Transport{DialContext: memnet.DialContext}}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch content, err = io.ReadAll(response.Body); {
	case err != nil:
		return err
	case response.StatusCode >= http.StatusMultipleChoices:
		return &Refusal{response.StatusCode, string(content)}
	case answer == nil:
		return nil
	}
	return json.Unmarshal(content, answer)
}
