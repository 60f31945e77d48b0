package shell

import (
	"os"
	"path/filepath"
	"strings"
)

// Server returns a command of the server's program, such as "recover". A process that runs under one of
// RabbitMQ's names gets rabbitmq-server: only under that name does the program find such a node's
// settings and data.
func Server(verb literal) string { return serverFor(os.Args[0]) + " " + string(verb) }

func serverFor(program string) string {
	if strings.HasPrefix(filepath.Base(program), "rabbitmq") {
		return "rabbitmq-server"
	}
	return "brokerd"
}
