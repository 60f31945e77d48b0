package release

import "fmt"

// Series returns the first two numbers of a version of RabbitMQ, or zeros if it has another form.
func Series(version string) (major, minor int) {
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return 0, 0
	}
	return major, minor
}

// Rabbit43 reports whether a version of RabbitMQ is 4.3 or later.
func Rabbit43(version string) bool {
	major, minor := Series(version)
	return major > 4 || major == 4 && minor >= 3
}
