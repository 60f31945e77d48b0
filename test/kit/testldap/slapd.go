// Package testldap runs Debian's OpenLDAP server on loopback for one test.
package testldap

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testproc"
)

// The root of the directory, and its administrator.
const (
	Suffix        = "dc=example,dc=org"
	Admin         = "cn=admin," + Suffix
	AdminPassword = "admin-secret"
)

// Units is the LDIF of the parents of Person and Group.
const Units = "dn: ou=people," + Suffix + "\nobjectClass: organizationalUnit\n\ndn: ou=groups," + Suffix + "\nobjectClass: organizationalUnit\n\n"

// PersonDN returns the DN of a Person.
func PersonDN(uid string) string { return "uid=" + uid + ",ou=people," + Suffix }

// GroupDN returns the DN of a Group.
func GroupDN(name string) string { return "cn=" + name + ",ou=groups," + Suffix }

// Person returns the LDIF of a user. uid is written as in a DN.
func Person(uid, password string) string {
	return fmt.Sprintf("dn: %s\nobjectClass: inetOrgPerson\ncn: person\nsn: person\nuserPassword: %s\n\n", PersonDN(uid), password)
}

// Group returns the LDIF of a group. members are DNs.
func Group(name string, members ...string) string {
	return fmt.Sprintf("dn: %s\nobjectClass: groupOfNames\nmember: %s\n\n", GroupDN(name), strings.Join(members, "\nmember: "))
}

// Server is a running slapd. Like Active Directory, it accepts any DN with an empty password.
type Server struct {
	*testproc.Process
	Address, TLSAddress string // host:port
	CA                  string // PEM file
}

const program = "/usr/sbin/slapd"

const configuration = `include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
allow bind_anon_dn
TLSCertificateFile %q
TLSCertificateKeyFile %q
database mdb
dbnosync
suffix %q
rootdn %q
rootpw %s
directory %q
overlay memberof
`

// Start starts a server with the entries of ldif below Suffix.
func Start(t testing.TB, ldif string) *Server {
	t.Helper()
	if _, err := os.Stat(program); err != nil && os.Getenv("CI") != "true" {
		t.Skip("needs the packages slapd and ldap-utils") // CI installs them
	}
	dir := t.TempDir()
	made, err := certs.Create(certs.Request{Dir: dir, Nodes: []string{"slapd"}, Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	testmust.Succeed(t, err)
	file := filepath.Join(dir, "slapd.conf")
	testmust.Succeed(t, os.WriteFile(file, fmt.Appendf(nil, configuration, made.Nodes[0].Cert, made.Nodes[0].Key, Suffix, Admin, AdminPassword, dir), 0o600))
	s := &Server{Address: testnet.FreeAddress(t), TLSAddress: testnet.FreeAddress(t), CA: made.CA}
	s.Process = &testproc.Process{Program: program, LogFile: filepath.Join(dir, "log"),
		Args: []string{"-d", "stats", "-f", file, "-h", s.URL() + " ldaps://" + s.TLSAddress}}
	testmust.Succeed(t, s.Start())
	t.Cleanup(s.Kill)
	testmust.Succeed(t, s.Listening(s.Address))
	s.Change(t, "dn: "+Suffix+"\nobjectClass: domain\n\n"+ldif)
	return s
}

// URL returns the address for plain LDAP and StartTLS.
func (s *Server) URL() string { return "ldap://" + s.Address }

// Change applies ldif, whose entries are added unless they have a changetype.
func (s *Server) Change(t testing.TB, ldif string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "ldapadd", "-x", "-H", s.URL(), "-D", Admin, "-w", AdminPassword)
	cmd.Stdin = strings.NewReader(ldif)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("ldapadd: %v\n%s", err, out)
	}
}

// Requests returns how many binds and searches the server has received.
func (s *Server) Requests() int {
	log := s.Log(0)
	return strings.Count(log, " method=128") + strings.Count(log, " SRCH base=")
}
