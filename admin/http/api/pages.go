package api

import (
	"bytes"
	"html"
	nethttp "net/http"
	"os"
	"strconv"
	"strings"
	"time"
)

const indexPath = "/api/index.html"

// adminTool is where to download rabbitmqadmin, which is now a standalone program.
const adminTool = "https://www.rabbitmq.com/docs/management-cli"

// pages serves the HTML help pages. It returns false for an API path.
func (c *call) pages(path []string) bool {
	at := strings.Join(path, "/")
	switch at {
	case "api":
		c.w.Header().Set("Location", indexPath)
		c.w.WriteHeader(nethttp.StatusMovedPermanently)
	case "api/index.html":
		c.page("Management API", c.api.index())
	case "cli":
		c.page("rabbitmqadmin", `<p>rabbitmqadmin works with this node. Get it from <a href="`+adminTool+`">`+adminTool+
			`</a>, or from your system's packages of RabbitMQ.</p><p>brokerctl does the same and more.</p>`)
	case "cli/rabbitmqadmin":
		c.sendAdminTool()
	default:
		if len(path) > 0 && path[0] == "api" {
			return false
		}
		c.fail(errNoAdminTool)
	}
	return true
}

var errNoAdminTool = &problem{nethttp.StatusNotFound, errNotFound.error, "this node has no copy of rabbitmqadmin: get it from " + adminTool}

// sendAdminTool serves rabbitmqadmin, which Puppet's module and many scripts download from the broker.
func (c *call) sendAdminTool() {
	f, err := os.Open(c.api.AdminTool)
	if err != nil {
		c.fail(errNoAdminTool)
		return
	}
	defer f.Close()
	c.w.Header().Set("Content-Type", "application/octet-stream")
	_ = nethttp.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(maxSending)) // deadlines are optional
	nethttp.ServeContent(c.w, c.r, "", time.Time{}, f)
}

// index lists the routes.
func (a *API) index() string {
	var b bytes.Buffer
	b.WriteString("<p>Requests need name and password of a user with the tag management, policymaker, monitoring or administrator.</p><table>")
	for _, r := range routes {
		b.WriteString("<tr><td>" + r.method + "<td><code>/api/" + html.EscapeString(r.path) + "</code><td>" + html.EscapeString(r.help))
	}
	b.WriteString("</table>")
	return b.String()
}

// page sends a self-contained HTML page.
func (c *call) page(title, body string) {
	text := "<!DOCTYPE html><html lang=en><meta charset=utf-8><title>" + title + "</title><h1>" + title + "</h1>" + body + "\n"
	h := c.w.Header()
	h.Set("Content-Type", "text/html")
	h.Set("Content-Security-Policy", "default-src 'none'")
	h.Set("Content-Length", strconv.Itoa(len(text)))
	c.w.WriteHeader(nethttp.StatusOK)
	if c.r.Method != nethttp.MethodHead {
		_, _ = c.w.Write([]byte(text)) // the client may be gone
	}
}
