package main

import (
	"encoding/json"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"

	"github.com/brokerd/brokerd/admin/client/output"
)

// effectiveColumns describes the settings in force on a queue or exchange, with their origin.
var effectiveColumns = output.Columns[*adminv1.EffectiveSetting]{
	{Name: "key", Get: func(s *adminv1.EffectiveSetting) any { return s.GetKey() }},
	{Name: "value", Get: func(s *adminv1.EffectiveSetting) any { return json.RawMessage(s.GetValue()) }},
	{Name: "origin", Get: func(s *adminv1.EffectiveSetting) any { return enum(s.GetOrigin().String(), "SETTING_ORIGIN_") }},
	{Name: "policy", Get: func(s *adminv1.EffectiveSetting) any { return s.GetPolicy() }},
	{Name: "ignored", Get: func(s *adminv1.EffectiveSetting) any { return s.GetIgnored() }},
}
