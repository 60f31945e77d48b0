package rabbit

func (t *translator) stomp() {
	if !t.protocol("stomp") {
		return
	}
	t.passwords("stomp")
	t.set("stomp.vhost", "/", nil) // whatever default_vhost is
	t.copy("stomp.vhost", same, "stomp.default_vhost")
	t.copy("stomp.default_user", credential, "stomp.default_user", "stomp.default_user.login")
	t.copy("stomp.default_pass", credential, "stomp.default_pass", "stomp.default_user.passcode")
	t.copy("stomp.cert_login", same, "stomp.ssl_cert_login")
	t.copy("stomp.implicit_connect", same, "stomp.implicit_connect")
	t.copy("stomp.topic_exchange", same, "stomp.default_topic_exchange")
	t.copy("stomp.nack_requeue", same, "stomp.default_nack_requeue")
	t.copy("stomp.frame_max", limit(512<<20, "unlimited"), "stomp.max_frame_size")
	t.copy("stomp.max_connect_size", limit(100<<10, "unlimited"), "stomp.max_frame_size_unauthenticated")
	t.copy("stomp.hide_server", same, "stomp.hide_server_info")
}
