package config

// STOMP configures STOMP, also over WebSockets.
type STOMP struct {
	Listen, TLSListen []string // host:port, may be none

	VHost, User, Password string // for clients that name none
	CertLogin, HTTPLogin  bool
	ImplicitConnect       bool
	TopicExchange         string
	NackRequeue           bool
	FrameMax              uint32 // bytes
	HideServer            bool
	WebFrames             string // text or binary
}
