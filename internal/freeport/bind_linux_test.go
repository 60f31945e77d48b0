package freeport

import (
	"net"
	"slices"
	"testing"
)

func TestPortsStayReservedAfterTheirServerStops(t *testing.T) {
	reserved, release, err := Reserve(200)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	listen := func(address string) string {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		return l.Addr().String()
	}
	for _, address := range reserved {
		listen(address)
	}
	for range 1000 { // without the reservation, about 14 of these would collide
		if got := listen("127.0.0.1:0"); slices.Contains(reserved, got) {
			t.Fatalf("another listener got the reserved address %s", got)
		}
	}
}
