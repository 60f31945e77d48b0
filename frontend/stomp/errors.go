package stomp

import (
	"errors"
	"fmt"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wirestomp"
)

// versions lists all versions, as ERROR frames do.
const versions = "1.0,1.1,1.2"

// problem is the content of an ERROR frame. Where RabbitMQ has a text, clients get the same one.
type problem struct {
	message, detail string
	fatal           bool   // the connection ends
	receipt         []byte // of the frame that has failed, if that is not the current one
}

func (p *problem) Error() string { return p.message + ": " + strings.TrimSpace(p.detail) }

func invalid(message, format string, args ...any) *problem {
	return &problem{message: message, detail: fmt.Sprintf(format, args...)}
}

func fatal(message, format string, args ...any) *problem {
	return &problem{message: message, detail: fmt.Sprintf(format, args...), fatal: true}
}

func invalidHeader(err error) error { return invalid("Invalid header", "%v", err) }

// problemOf returns what the client is told about err, or nil if it is not for the client.
func problemOf(err error) *problem {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return fatal(strings.ToLower(e.Code.String()), "%s", e.Text)
	}
	p, _ := errors.AsType[*problem](err)
	return p
}

// sendError sends an ERROR frame, with one more header unless its value is nil.
func (c *conn) sendError(p *problem, header string, value []byte) {
	b := wirestomp.AppendHeader([]byte("ERROR\n"), c.frame.Version, "message", p.message)
	if b = append(b, "content-type:text/plain\nversion:"+versions+"\n"...); value != nil {
		b = wirestomp.AppendHeader(b, c.frame.Version, header, value)
	}
	c.sendFrame(b, []byte(p.detail))
}
