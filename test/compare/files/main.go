// Command files measures a command under traffic, for files.sh.
//
//	files URI,URI,URI EXCHANGE KEY COMMAND...
//
// A publisher on each node sends one persistent message after the other. The program prints the time
// that the command has taken and the longest gap between two confirms of a publisher, in milliseconds.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sync/errgroup"
)

const (
	// margin is how long the publishers work before and after the command. A node may still be busy
	// with a change that has been answered.
	margin = 500 * time.Millisecond
	// rest follows each confirm, so that the publishers leave the processors to the command.
	rest = 5 * time.Millisecond
	// limit ends a run that hangs.
	limit = 5 * time.Minute
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 5 {
		log.Fatal("usage: files URI,URI,URI EXCHANGE KEY COMMAND...")
	}
	if err := measure(strings.Split(os.Args[1], ","), os.Args[2], os.Args[3], os.Args[4:]); err != nil {
		log.Fatal(err)
	}
}

func measure(uris []string, exchange, key string, command []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var publishers errgroup.Group
	over, gaps := make(chan struct{}), make([]time.Duration, len(uris))
	for i, uri := range uris {
		conn, err := amqp.Dial(uri)
		if err != nil {
			return err
		}
		defer conn.Close()
		publishers.Go(func() (err error) {
			gaps[i], err = publish(ctx, conn, exchange, key, over)
			return err
		})
	}
	time.Sleep(margin)
	begin := time.Now()
	out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	took := time.Since(begin)
	if err != nil {
		return fmt.Errorf("%s: %w\n%.2000s", command, err, out)
	}
	time.Sleep(margin)
	close(over)
	if err := publishers.Wait(); err != nil {
		return err
	}
	fmt.Println(took.Milliseconds(), slices.Max(gaps).Milliseconds())
	return nil
}

// publish returns the longest gap between two confirms. Each message must reach a queue.
func publish(ctx context.Context, conn *amqp.Connection, exchange, key string, over <-chan struct{}) (gap time.Duration, _ error) {
	ch, err := conn.Channel()
	if err != nil {
		return 0, err
	}
	if err := ch.Confirm(false); err != nil {
		return 0, err
	}
	returns := ch.NotifyReturn(make(chan amqp.Return, 1))
	for last := (time.Time{}); ; {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, true, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
		if err != nil {
			return 0, err
		}
		acked, err := confirm.WaitContext(ctx)
		if !acked || len(returns) > 0 {
			return 0, errors.Join(errors.New("a message was refused or returned"), err)
		}
		if !last.IsZero() {
			gap = max(gap, time.Since(last))
		}
		last = time.Now()
		select {
		case <-over:
			return gap, nil
		case <-time.After(rest):
		}
	}
}
