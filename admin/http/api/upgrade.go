package api

import adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

func showUpgrade(s *adminv1.UpgradeStatus) *object {
	return obj("behaviour", s.GetBehaviour(), "newest", s.GetNewest(), "way_back_open", s.GetWayBack() != "", "way_back", s.GetWayBack(),
		"closed_by", s.GetClosedBy(), "held", s.GetHeld(), "older_nodes", s.GetOlderNodes())
}

func planUpgrade(c *call) (any, error) {
	r, err := adminv1.NewUpgradeServiceClient(c.admin).PlanUpgrade(c.ctx(), &adminv1.PlanUpgradeRequest{})
	changes, effects := []*object{}, []*object{}
	for _, k := range r.GetChanges() {
		changes = append(changes, obj("name", k.GetName(), "release", k.GetRelease(), "summary", k.GetSummary(), "setting", k.GetSetting(),
			"new_format", k.GetNewFormat()))
	}
	for _, e := range r.GetEffects() {
		effects = append(effects, obj("change", e.GetChange(), "vhost", e.GetVhost(), "kind", e.GetKind(), "name", e.GetName(),
			"effect", e.GetEffect(), "discards", e.GetDiscards(), "uncounted", e.GetUncounted()))
	}
	return obj("status", showUpgrade(r.GetStatus()), "changes", changes, "effects", effects, "total_effects", r.GetTotalEffects(),
		"discards", r.GetDiscards(), "uncounted", r.GetUncounted()), err
}

func finishUpgrade(c *call) (any, error) {
	f := c.fields()
	request := &adminv1.FinishUpgradeRequest{Force: f.flag("force")}
	if f.err != nil {
		return nil, f.err
	}
	r, err := adminv1.NewUpgradeServiceClient(c.admin).FinishUpgrade(c.ctx(), request)
	return showUpgrade(r.GetStatus()), err
}

func holdUpgrade(c *call) (any, error) {
	f := c.fields()
	request := &adminv1.HoldUpgradeRequest{Off: f.flag("off")}
	if f.err != nil {
		return nil, f.err
	}
	r, err := adminv1.NewUpgradeServiceClient(c.admin).HoldUpgrade(c.ctx(), request)
	return showUpgrade(r.GetStatus()), err
}
