package config

// STOMP configures STOMP, also over WebSockets.
type STOMP struct {
	Listen, TLSListen []string // host:port, may be none
	MaxConnections    int      // -1: no limit

	VHost, User, Password string // for clients that name none
	CertLogin, HTTPLogin  bool
	AlwaysPasswords       bool
	ImplicitConnect       bool
	TopicExchange         string
	NackRequeue           bool
	FrameMax              uint32 // bytes
	MaxConnectSize        int    // bytes
	HideServer            bool
	WebFrames             string // text or binary
}
