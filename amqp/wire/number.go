package wire

import "math"

// Whole returns v as an integer if it is an integer of any width, or a float or double without a
// fraction. Some clients encode computed numbers, such as 2*1e3 milliseconds, as doubles.
func (v Value) Whole() (n int64, ok bool) {
	switch {
	case v.IsInteger():
		return v.Int, true
	case v.isFloat() && v.Float == math.Trunc(v.Float) && v.Float >= math.MinInt64 && v.Float < -math.MinInt64:
		return int64(v.Float), true
	}
	return 0, false
}

// Whole is [Value.Whole] for a value that is not decoded.
func (v RawValue) Whole() (n int64, ok bool) {
	if v.Kind == KindFloat || v.Kind == KindDouble {
		return v.Value().Whole()
	}
	return v.Int()
}

// ByValue returns v as a long if it is a float or double without a fraction, else v itself.
func (v Value) ByValue() Value {
	if n, ok := v.Whole(); ok && v.isFloat() {
		return Int64(n)
	}
	return v
}
