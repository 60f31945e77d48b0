package config

import "net/url"

// AMQPURL returns the URL of the default user and virtual host at a listener's host:port.
func (c *Config) AMQPURL(address string) string {
	u := "amqp://" + url.UserPassword(c.DefaultUser, c.DefaultPass).String() + "@" + address + "/"
	if c.DefaultVHost != "/" {
		u += url.PathEscape(c.DefaultVHost)
	}
	return u
}
