package wire

// PlainLogin returns the connection.start-ok of a client that logs in by password and understands
// RabbitMQ's extensions. The broker lists the connection under name.
func PlainLogin(product, name, user, password string) *ConnectionStartOk {
	var capabilities Table
	for _, c := range []string{"authentication_failure_close", "basic.nack", "connection.blocked",
		"consumer_cancel_notify", "publisher_confirms"} {
		capabilities = capabilities.Set(c, Bool(true))
	}
	return &ConnectionStartOk{
		ClientProperties: Table{}.Set("product", String(product)).Set("connection_name", String(name)).
			Set("capabilities", TableValue(capabilities)),
		Mechanism: "PLAIN",
		Response:  []byte("\x00" + user + "\x00" + password),
		Locale:    "en_US",
	}
}
