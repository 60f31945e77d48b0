//go:build race

package amqp091

func init() { raceEnabled = true }
