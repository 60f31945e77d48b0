package mqttstore

import "testing"

// TestRecordedCalls in package peer pins the fields.
func TestNumbersOfOps(t *testing.T) {
	for want, k := range []kind{opStats, opMatch, opRetain, opClaim, opWrite, opKeepWill, opSucceed, opDelayWill, opCheckWill, opRevokeWill, opTake} {
		if int(k) != want {
			t.Errorf("an op has the number %d, but older nodes use %d", k, want)
		}
	}
}
