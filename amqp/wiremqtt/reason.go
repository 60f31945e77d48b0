package wiremqtt

import (
	"fmt"
	"slices"
)

// Reason is a reason code (2.4). In a SUBACK, 0 to 2 are the granted QoS.
type Reason uint8

// The reason codes that the broker sends or acts on.
const (
	Success               Reason = 0x00
	DisconnectWithWill    Reason = 0x04
	NoMatchingSubscribers Reason = 0x10
	NoSubscriptionExisted Reason = 0x11
	UnspecifiedError      Reason = 0x80
	MalformedPacket       Reason = 0x81
	ProtocolError         Reason = 0x82
	ImplementationError   Reason = 0x83
	UnsupportedVersion    Reason = 0x84
	ClientIDNotValid      Reason = 0x85
	BadCredentials        Reason = 0x86
	NotAuthorized         Reason = 0x87
	ServerUnavailable     Reason = 0x88
	ServerBusy            Reason = 0x89
	ServerShuttingDown    Reason = 0x8B
	BadAuthMethod         Reason = 0x8C
	KeepAliveTimeout      Reason = 0x8D
	SessionTakenOver      Reason = 0x8E
	FilterInvalid         Reason = 0x8F
	TopicInvalid          Reason = 0x90
	PacketIDNotFound      Reason = 0x92
	ReceiveMaxExceeded    Reason = 0x93
	TopicAliasInvalid     Reason = 0x94
	PacketTooLarge        Reason = 0x95
	QuotaExceeded         Reason = 0x97
	AdministrativeAction  Reason = 0x98
	MaximumConnectTime    Reason = 0xA0
)

// Failed reports whether r is an error.
func (r Reason) Failed() bool { return r >= UnspecifiedError }

// Error is a failure with the reason code and the text that the peer is told.
type Error struct {
	Reason Reason
	Text   string
}

// Errorf returns an Error with a formatted text.
func Errorf(r Reason, format string, args ...any) *Error {
	return &Error{r, fmt.Sprintf(format, args...)}
}

func (e *Error) Error() string {
	return fmt.Sprintf("%s (reason code 0x%02X)", e.Text, uint8(e.Reason))
}

// failures lists the errors that a server may report in each packet, beside UnspecifiedError,
// ImplementationError and NotAuthorized.
var failures = [TypeAuth + 1][]Reason{
	TypeConnack: {MalformedPacket, ProtocolError, UnsupportedVersion, ClientIDNotValid, BadCredentials,
		ServerUnavailable, ServerBusy, BadAuthMethod, TopicInvalid, PacketTooLarge, QuotaExceeded},
	TypePuback: {TopicInvalid, QuotaExceeded},
	TypePubrec: {TopicInvalid, QuotaExceeded},
	TypeSuback: {FilterInvalid, QuotaExceeded},
	TypeDisconnect: {MalformedPacket, ProtocolError, ServerBusy, ServerShuttingDown, KeepAliveTimeout, SessionTakenOver,
		FilterInvalid, TopicInvalid, ReceiveMaxExceeded, TopicAliasInvalid, PacketTooLarge, QuotaExceeded, AdministrativeAction, MaximumConnectTime},
}

// For returns the error r if a packet of type t may carry it, and otherwise UnspecifiedError. Some
// clients fail to parse any other code.
func (r Reason) For(t Type) Reason {
	if r == ImplementationError || r == NotAuthorized || slices.Contains(failures[t], r) {
		return r
	}
	return UnspecifiedError
}
