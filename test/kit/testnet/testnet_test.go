package testnet

import (
	"testing"
	"time"
)

// TestAddressesOfTwoProcesses forgets what was given, as another process does not know of it: none
// of the addresses comes again.
func TestAddressesOfTwoProcesses(t *testing.T) {
	seen := map[string]bool{}
	for range 2 {
		list, err := FreeAddresses(2*blockSize + 1)
		if err != nil {
			t.Fatal(err)
		}
		for _, address := range list {
			if seen[address] {
				t.Fatalf("%s was given twice", address)
			}
			seen[address] = true
		}
		for _, c := range claims {
			t.Cleanup(func() { _ = c.Close() })
		}
		given, claims = map[string]time.Time{}, nil
	}
}
