package migrate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

const (
	running   = adminv1.MigrationPhase_MIGRATION_PHASE_RUNNING
	finishing = adminv1.MigrationPhase_MIGRATION_PHASE_FINISHING
	finished  = adminv1.MigrationPhase_MIGRATION_PHASE_FINISHED
	aborting  = adminv1.MigrationPhase_MIGRATION_PHASE_ABORTING
	aborted   = adminv1.MigrationPhase_MIGRATION_PHASE_ABORTED
)

// ownPrefix begins the name of all that a migration creates for itself at either broker: its user,
// connections, stand-in queues, return exchanges and stored offsets.
const ownPrefix = definitions.MigrationPrefix

func isOwn(name string) bool { return strings.HasPrefix(name, ownPrefix) }

const (
	defaultPrefetch = 256
	maxPrefetch     = 10_000
	maxCA           = 512 << 10 // bytes
)

// The values of MigrationOptions.Quorum.
const (
	quorumAll      = "all"
	quorumMirrored = "mirrored"
)

type login struct{ User, Password string }

// spec is what the operator has asked for. The metadata holds it as JSON.
type spec struct {
	revision uint64 // see meta.Migration

	ID       string // names the migration's user, connections and consumers
	Phase    adminv1.MigrationPhase
	From     string   // URL of the management listener, without a login
	AMQP     []string // URIs without a login
	Nodes    []node   // of a RabbitMQ that has several
	CA       string
	Login    login  // empty after the end, unless LoginUntil is set
	Cluster  string // RabbitMQ's cluster ID, or its cluster name if it reports no ID
	Version  string
	VHosts   []string // sorted
	Quorum   string
	Prefetch int

	// Holds is set only when no node would ignore it; see hold.go.
	Holds    bool       `json:",omitempty"`
	Accepted []objectID `json:",omitempty"` // sorted; see differenceID
	accepts  bool       // the start accepts the differences that it finds

	// Risks lets the transfers that have stopped at a delivery limit risk a message; see limitUse.
	Risks bool `json:",omitempty"`

	// These need meta.FeatureWayBack.
	Back    bool       `json:",omitempty"` // all that the chosen vhosts have here takes part in the abort
	Settled bool       `json:",omitempty"` // the applications lived here before the start
	Links   []objectID `json:",omitempty"` // those that RabbitMQ had; see linkID

	// Operator is the user of the way back's URL, who keeps the password that it has at RabbitMQ.
	Operator string     `json:",omitempty"`
	Omitted  []objectID `json:",omitempty"` // sorted; see omit
	Forced   bool       `json:",omitempty"` // the abort has left the messages where they were

	// See ended.go.
	Awaited    bool      `json:",omitempty"` // a command will report the end
	LoginUntil time.Time `json:",omitzero"`  // needs meta.FeatureKeptLogins
	Resumed    uint64    `json:",omitempty"` // the revision from which it has begun again under the same ID

	// Trial is the record of a trial whose copies are in this cluster.
	Trial json.RawMessage `json:",omitempty"`

	// See adminv1.EndMigrationRequest.
	RestartDelays, IgnoreIdleClients, OnlyChosen bool
}

// TrialRefusal refuses what could let the copies of a trial leave, or mix them with real messages.
func TrialRefusal(s *meta.State) error {
	return fmt.Errorf("this cluster holds a trial's copies: run %s first", shell.Offer(s.ClusterID(), "migrate trial clear"))
}

// specIn returns the spec in s. Its phase is 0 if there has been no migration.
func specIn(s *meta.State) *spec {
	m := s.Migration()
	out := &spec{revision: m.Revision}
	_ = json.Unmarshal(m.Spec, out) // fails only for the empty spec
	return out
}

func (s *spec) active() bool { return s.Phase == running || s.ending() }
func (s *spec) ending() bool { return s.Phase == finishing || s.Phase == aborting }

func (s *spec) chosen(vhost string) bool {
	_, ok := slices.BinarySearch(s.VHosts, vhost)
	return ok
}

// leaving returns the broker that the applications are leaving.
func (s *spec) leaving() side {
	if s.Phase == aborting {
		return here
	}
	return there
}

// obey takes over the choices of a finish or an abort.
func (s *spec) obey(r *adminv1.EndMigrationRequest) {
	s.RestartDelays, s.IgnoreIdleClients, s.OnlyChosen = r.GetRestartDelays(), r.GetIgnoreIdleClients(), r.GetOnlyChosen()
	s.Risks = r.GetAcceptDifferences() && !r.GetAbort()
	s.Awaited = r.GetKeepLogin() && !r.GetForce()
}

// checkCluster returns an error if a survey is not that of the migration's RabbitMQ.
func (s *spec) checkCluster(remote *survey) error {
	if remote.cluster != "" && remote.cluster != s.Cluster {
		return fmt.Errorf("%s now leads to another cluster than at the start", s.From)
	}
	return nil
}

// update returns the command that stores s.
func (s spec) update() meta.UpdateMigration {
	if !s.active() && s.LoginUntil.IsZero() {
		s.Login = login{}
	}
	encoded, _ := json.Marshal(s) // plain fields always encode
	return meta.UpdateMigration{Revision: s.revision, Spec: encoded}
}

func invalid(field, want string) error {
	return &cluster.ArgumentError{Entity: "migration", Field: field, Want: want}
}

// parseOptions checks what needs no connection. Its errors quote no URL, which may hold a password.
func parseOptions(o *adminv1.MigrationOptions) (*spec, error) {
	u, err := url.Parse(o.GetFrom())
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.User.Username() == "" ||
		strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
		return nil, invalid("from", "the URL of RabbitMQ's management listener with a percent-encoded login, such as http://USER:PASSWORD@HOST:15672")
	}
	password, _ := u.User.Password()
	s := &spec{
		Phase: running, Login: login{u.User.Username(), password}, AMQP: o.GetAmqp(), CA: o.GetCa(),
		From:   u.Scheme + "://" + u.Host + strings.TrimSuffix(strings.TrimRight(u.EscapedPath(), "/"), "/api"),
		VHosts: slices.Compact(slices.Sorted(slices.Values(o.GetVhosts()))), Quorum: o.GetQuorum(),
		Prefetch: int(cmp.Or(o.GetPrefetch(), defaultPrefetch)), accepts: o.GetAcceptDifferences(), Risks: o.GetAcceptDifferences(),
	}
	for _, text := range s.AMQP {
		if u, err := link.ParseURI(text); err != nil || u.Local() || strings.Contains(text, "@") {
			return nil, invalid("amqp", "a URI without a login, such as amqp://HOST:5672 or amqps://HOST:5671")
		}
	}
	switch {
	case len(s.CA) > maxCA || s.CA != "" && s.authorities() == nil:
		return nil, invalid("ca", fmt.Sprintf("certificates in PEM, at most %d bytes", maxCA))
	case s.Quorum != "" && s.Quorum != quorumAll && s.Quorum != quorumMirrored:
		return nil, invalid("quorum", quorumAll+" or "+quorumMirrored)
	case s.Prefetch > maxPrefetch:
		return nil, invalid("prefetch", fmt.Sprint("at most ", maxPrefetch))
	}
	return s, nil
}
