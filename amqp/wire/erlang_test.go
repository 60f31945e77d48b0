package wire

import "testing"

func TestErlangTerm(t *testing.T) {
	for _, c := range []struct {
		v    Value
		want string
	}{
		{Double(1000), "1.0e3"},
		{Double(100), "100.0"},
		{Double(1.5), "1.5"},
		{Double(-0.25), "-0.25"},
		{Double(1e-7), "1.0e-7"},
		{Double(123456), "123456.0"},
		{Int64(-3), "-3"},
		{Bool(true), "true"},
		{Void(), "undefined"},
		{String("a"), `<<"a">>`},
		{Timestamp(1 << 63), "9223372036854775808"},
		{ArrayValue(Int32(1), String("b")), `[{signedint,1},{longstr,<<"b">>}]`},
		{TableValue(Table{{Name: "k", Value: Int32(1)}}), `[{<<"k">>,signedint,1}]`},
	} {
		if got := ErlangTerm(c.v); got != c.want {
			t.Errorf("%+v: %s, want %s", c.v, got, c.want)
		}
	}
}
