package backup

import (
	"encoding/json"
	"fmt"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// vhostSections are restored with a vhost. Permissions are not, because the users may differ.
var vhostSections = []string{"parameters", "policies", "exchanges", "queues", "bindings"}

// ofVHost extracts one vhost from a cluster's definitions, as if it were exported alone.
func ofVHost(data []byte, name string) (*adminv1.VHost, []byte, error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrDamaged, definitionsFile, err)
	}
	var vhosts []struct {
		Name        string   `json:"name"`
		Description string   `json:"description"`
		Tags        []string `json:"tags"`
		QueueType   string   `json:"default_queue_type"`
		Owner       string   `json:"brokerd_owner"`
		Metadata    struct {
			Protected     bool `json:"protected_from_deletion"`
			MergePolicies bool `json:"merge_policies"`
		} `json:"metadata"`
	}
	if err := json.Unmarshal(all["vhosts"], &vhosts); err != nil {
		return nil, nil, fmt.Errorf("%w: %s: vhosts: %w", ErrDamaged, definitionsFile, err)
	}
	var vhost *adminv1.VHost
	for _, v := range vhosts {
		if v.Name == name {
			vhost = &adminv1.VHost{Name: name, Description: v.Description, Tags: v.Tags, Protected: v.Metadata.Protected,
				MergePolicies: &v.Metadata.MergePolicies, Owner: v.Owner}
			if v.QueueType != "undefined" {
				vhost.DefaultQueueType = v.QueueType
			}
		}
	}
	if vhost == nil {
		return nil, nil, fmt.Errorf("the backup has no vhost '%s'", name)
	}
	one := map[string]any{"rabbitmq_definition_format": "single_virtual_host"}
	if vhost.DefaultQueueType != "" {
		one["default_queue_type"] = vhost.DefaultQueueType // for the import's type warning
	}
	if vhost.Owner != "" {
		one[ownerField] = vhost.Owner
	}
	for _, section := range vhostSections {
		var items []map[string]json.RawMessage
		if len(all[section]) > 0 {
			if err := json.Unmarshal(all[section], &items); err != nil {
				return nil, nil, fmt.Errorf("%w: %s: %s: %w", ErrDamaged, definitionsFile, section, err)
			}
		}
		kept := []map[string]json.RawMessage{}
		for _, i := range items {
			var in string
			if json.Unmarshal(i["vhost"], &in) == nil && in == name {
				delete(i, "vhost")
				kept = append(kept, i)
			}
		}
		one[section] = kept
	}
	data, err := json.Marshal(one)
	return vhost, data, err
}

func (i *Info) vhost() *adminv1.VHost {
	v := &adminv1.VHost{Name: i.VHost}
	if s := i.Settings; s != nil { // backups of earlier releases have none
		v.Description, v.Tags, v.DefaultQueueType, v.Protected, v.MergePolicies = s.Description, s.Tags, s.DefaultQueueType, s.Protected, &s.MergePolicies
	}
	return v
}

var userSections = []string{"users", "permissions", "topic_permissions"}

// withoutUsers splits userSections off a cluster's definitions.
func withoutUsers(data []byte) (rest, users []byte, err error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(data, &all); err != nil {
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrDamaged, definitionsFile, err)
	}
	people := map[string]json.RawMessage{"rabbitmq_definition_format": json.RawMessage(`"cluster"`)}
	for _, section := range userSections {
		if items, ok := all[section]; ok {
			people[section] = items
			delete(all, section)
		}
	}
	if rest, err = json.Marshal(all); err == nil {
		users, err = json.Marshal(people)
	}
	return rest, users, err
}
