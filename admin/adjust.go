package admin

import (
	"context"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (a *api) AdjustNode(ctx context.Context, r *adminv1.AdjustNodeRequest) (*adminv1.AdjustNodeResponse, error) {
	if out, done, err := forward(ctx, a, r.GetNode(), adminv1.NodeServiceClient.AdjustNode, r); done {
		return out, err
	}
	if len(r.GetSettings()) > 0 {
		if err := a.Host.Adjust(r.GetSettings()); err != nil {
			return nil, violation("settings", "%v", err)
		}
	}
	if r.RefuseClients != nil {
		a.AMQP.Refuse(r.GetRefuseClients())
	}
	out := &adminv1.AdjustNodeResponse{RefuseClients: a.AMQP.Refusing()}
	for _, s := range a.Host.Settings() {
		if s.Live {
			out.Settings = append(out.Settings, settingOf(&s))
		}
	}
	return out, nil
}

func settingOf(s *Setting) *adminv1.Setting {
	return &adminv1.Setting{Key: s.Key, Value: text(s.Value), DefaultValue: s.Default, Help: s.Help}
}
