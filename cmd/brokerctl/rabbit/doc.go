// Package rabbit builds the commands of rabbitmqctl and RabbitMQ's other tools from the operations
// of package ctl, so that existing scripts work. When it is started under the name of such a tool,
// brokerctl also imitates the tool's output.
package rabbit
