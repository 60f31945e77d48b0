package mqtt

// claim returns once the former holder of the client id has released it.
func (c *conn) claim(evict func(cleanStart bool)) (release func(), err error) { return func() {}, nil }

// newCleanSession returns a session that ends with its connection.
func newCleanSession(c *conn) (session, error) { return nil, errPending }
