// Package offer writes a restore of kept messages as a command line, for the broker and for brokerctl.
package offer

import (
	"strings"

	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// timeLayout has the precision of the bins, and names the zone.
const timeLayout = "2006-01-02T15:04:05.000Z07:00"

// Command returns the command for the object, the reasons and the times of r.
func Command(r *adminv1.RestoreKeptRequest) string {
	name := shell.Word(r.GetName())
	if strings.HasPrefix(r.GetName(), "-") {
		name = "--name=" + name
	}
	words := []string{"brokerctl undo restore", name, "--vhost", shell.Word(r.GetVhost())}
	if kind := r.GetKind(); kind != "" && kind != "queue" {
		words = append(words, "--kind", kind)
	}
	words = append(words, "--reason", strings.Join(r.GetReasons(), ","))
	if r.GetSince() != nil {
		words = append(words, "--since", r.GetSince().AsTime().Format(timeLayout))
	}
	if r.GetUntil() != nil {
		words = append(words, "--until", r.GetUntil().AsTime().Format(timeLayout))
	}
	return strings.Join(words, " ")
}
