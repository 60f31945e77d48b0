package losses

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// IntentComponent is the component of the parameters whose values are Intents.
const IntentComponent = "intended-loss"

// Intent marks losses of its virtual host as intended.
type Intent struct {
	// One of the two is set. A final * stands for any ending.
	Queue, Exchange string
	Reason          string    // empty for all
	Until           time.Time // zero for ever
}

// ParseIntent reads the value of a parameter. An error says what is wanted instead.
func ParseIntent(value []byte) (i Intent, _ error) {
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	if d.Decode(&i) != nil || (i.Queue == "") == (i.Exchange == "") {
		return i, errors.New("an object with either queue or exchange, and optionally reason and until (RFC 3339)")
	}
	if i.Reason != "" && !slices.Contains(Reasons(), i.Reason) {
		return i, fmt.Errorf("one of the reasons %s", strings.Join(Reasons(), ", "))
	}
	return i, nil
}

func (i *Intent) covers(e *Entry) bool {
	name, open := strings.CutSuffix(i.Queue+i.Exchange, "*")
	return (i.Queue != "") == (e.Kind == Queue) && (name == e.Name || open && strings.HasPrefix(e.Name, name)) &&
		(i.Reason == "" || i.Reason == e.Reason) && (i.Until.IsZero() || !e.Last.After(i.Until))
}

// intents reads the intents of each vhost once.
type intents struct {
	state   *meta.State
	byVHost map[string][]Intent
}

func (all *intents) statusOf(e *Entry) Status {
	if e.Status >= Routine {
		return e.Status
	}
	list, known := all.byVHost[e.VHost.Name]
	if !known {
		for p := range all.state.ParametersIn(e.VHost.Name) {
			if p.Component != IntentComponent {
				continue
			}
			if i, err := ParseIntent(p.Value); err == nil {
				list = append(list, i)
			}
		}
		if all.byVHost == nil {
			all.byVHost = map[string][]Intent{}
		}
		all.byVHost[e.VHost.Name] = list
	}
	if slices.ContainsFunc(list, func(i Intent) bool { return i.covers(e) }) {
		return Intended
	}
	return e.Status
}
