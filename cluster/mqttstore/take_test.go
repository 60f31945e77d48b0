package mqttstore

import "testing"

// Each request has another leader.
func TestMessageIsTakenOnce(t *testing.T) {
	t.Parallel()
	l := new(recorder)
	take := func(token uint32, gone []uint64, offers ...Offer) Taken {
		return lead(t, l, nil).do(op{Kind: opTake, Take: Take{Queue: 1, To: 2, Token: token, Offers: offers, Gone: gone}}).Taken
	}
	for range 2 {
		want(t, "first and repeated", take(1, nil, Offer{Offset: 1}, Offer{Offset: 1}).Won, "[true false]")
	}
	want(t, "another member", take(2, nil, Offer{Offset: 1, Redelivered: true}, Offer{Offset: 2}).Won, "[false true]")
	var many []Offer
	for i := range uint64(2 * keptTakings) {
		many = append(many, Offer{Offset: 3 + i})
	}
	old := take(3, nil, many...).Old
	want(t, "the oldest and number to forget", []any{old[0], len(old)}, []any{2, keptTakings + 1})
	want(t, "contested, held and forgotten", take(4, old[1:], Offer{Offset: 1}, Offer{Offset: 2}, Offer{Offset: 3}).Won, "[false false true]")
}
