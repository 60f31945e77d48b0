package share

import "testing"

func TestExcessRefusesOnlyItsTenant(t *testing.T) {
	var p Pool
	p.Resize(800)
	large, lent := Holding{Pool: &p, Tenant: "large"}, int64(0)
	for _, bytes := range []int64{600, 2000, 1500, 710, 690, 5000, 0} {
		large.Impose(bytes, &lent)
		if got := large.Fits(0); got != (bytes <= 700) || !p.Fits("small", 80) || p.Fits("small", 701) {
			t.Errorf("with %d bytes: fits %v, and the loan is %d", bytes, got, p.loan.Load())
		}
	}
}
