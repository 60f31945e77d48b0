package frontend_test

import (
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/amqp091"
)

func init() {
	p, err := amqp091.New(amqp091.Options{})
	if err != nil {
		panic(err)
	}
	frontend.AMQP = p
}
