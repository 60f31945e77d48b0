package doctor

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/internal/recent"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Certificate is a certificate or a CA that a node uses.
type Certificate struct {
	certs.Expiry
	Section string // of the configuration, or the feature that uses it
	Renewal Renewal
	Leaf    *x509.Certificate // if clients check its names, else nil
	Lists   []error           // what is wrong with a listener's revocation lists
}

// Renewal says how a certificate is replaced.
type Renewal string

// The ways of renewal.
const (
	Reloaded    Renewal = "replace the files; they are read again without a restart"
	ReadAtStart Renewal = "replace the files, and restart the node"
	Stored      Renewal = "the cluster has stored it; give the new CA to the command that has set this up"
)

func (d *diagnosis) certificates() {
	all := d.Certificates()
	sharing := make(map[certs.Expiry][]string) // one CA usually serves all sections
	for _, c := range all {
		if c.CA && c.Renewal == Reloaded && !slices.Contains(sharing[c.Expiry], c.Section) {
			sharing[c.Expiry] = append(sharing[c.Expiry], c.Section)
		}
	}
	for _, c := range all {
		for _, err := range c.Lists {
			d.found(critical, &adminv1.Finding{Object: c.Section, Evidence: err.Error(),
				Finding: fmt.Sprintf("a revocation list of %s is unusable, so valid clients may be refused or revoked ones accepted", c.Section),
				Remedy:  "replace or remove the file; it is read again without a restart"})
		}
		switch {
		case time.Until(c.Expires) > certNear:
		case !c.CA:
			d.expiring(c, "the certificate of "+c.Section)
		case c.Renewal != Reloaded:
			d.expiring(c, "a CA of "+c.Section)
		case sharing[c.Expiry] != nil:
			d.expiring(c, "a CA of "+strings.Join(sharing[c.Expiry], ", "))
			delete(sharing, c.Expiry)
		}
	}
}

func (d *diagnosis) expiring(c Certificate, name string) {
	severity, what, until := warning, "expires soon", "is good until"
	if time.Until(c.Expires) <= 0 {
		severity, what, until = critical, "has expired", "expired at"
	}
	remedy := string(c.Renewal)
	if c.Spare {
		severity = warning
		remedy = "remove it if no peer needs it any more: " + remedy
	} else if c.CA {
		remedy = "change the CA (docs/certificates-and-passwords.md#change-the-ca): " + remedy
	}
	d.found(severity, &adminv1.Finding{Object: c.Section, Finding: name + " " + what, Remedy: remedy,
		Evidence: fmt.Sprintf("'%s' %s %s", c.Subject, until, c.Expires.UTC().Format(time.RFC3339))})
}

// certificateNames finds the certificate of another node. One without any node's name may be meant
// for a load balancer's.
func (d *diagnosis) certificateNames() {
	nodes := d.Nodes()
	for _, c := range d.Certificates() {
		if c.Leaf == nil {
			continue
		}
		covered := func(n *adminv1.Node) bool {
			host := n.GetName()[strings.LastIndex(n.GetName(), "@")+1:]
			return c.Leaf.VerifyHostname(host) == nil || c.Leaf.VerifyHostname(recent.Host(n.GetAddress())) == nil
		}
		own := slices.ContainsFunc(nodes, func(n *adminv1.Node) bool { return n.GetAsked() && covered(n) })
		if other := slices.IndexFunc(nodes, covered); !own && other >= 0 {
			d.found(warning, &adminv1.Finding{Object: c.Section,
				Finding:  fmt.Sprintf("the certificate of %s is for node '%s', and lacks the name of node '%s'", c.Section, nodes[other].GetName(), d.Name),
				Evidence: fmt.Sprintf("'%s' is valid for %v and %v", c.Subject, c.Leaf.DNSNames, c.Leaf.IPAddresses),
				Remedy:   "clients that use this node's name refuse it, so " + string(c.Renewal)})
		}
	}
}
