package ctl

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cmd/brokerctl/perf"
	"github.com/brokerd/brokerd/internal/units"
)

// errVerification reports a failed verification. The report has the details.
var errVerification = errors.New("verification failed")

// perfFlags are the flags that do not map directly to perf.Options.
type perfFlags struct {
	durable    bool
	queueArgs  []string
	output     string
	jsonFile   string
	noProgress bool
}

func PerfCommand() *cobra.Command {
	o := perf.DefaultOptions()
	var f perfFlags
	cmd := &cobra.Command{
		Use:   "perf",
		Short: "Generate load and measure rates and latencies",
		Long: "perf publishes to and consumes from an AMQP or MQTT broker and prints a line per second and a summary.\n" +
			"It declares its queues, and deletes those that did not exist before when it ends (--keep leaves them).\n" +
			"It ends with --duration, with --count, or with an interrupt, which still prints the summary.\n" +
			"Durations are numbers with a unit (500ms, 1m30s) or numbers of seconds.",
		Example: "  brokerctl perf -z 10                                   # as fast as possible, transient, without confirms\n" +
			"  brokerctl perf -z 10 --persistent -c 1000 -q 500       # durable, confirmed, acknowledged\n" +
			"  brokerctl perf -z 30 -r 50000 -a                       # latency at a fixed rate\n" +
			"  brokerctl perf -x 4 -y 4 --queues 8 -C 100000 --verify # nothing lost, doubled or out of order?\n" +
			"  brokerctl perf -y 0 -C 1000000 --keep && brokerctl perf -x 0 --drain\n" +
			"  brokerctl perf -z 10 --uri mqtt://guest:guest@127.0.0.1 --qos 1 -y 1000  # 1,000 subscribers\n" +
			"  brokerctl perf --stream -y 0 -C 1000000 -c 1000 --keep && brokerctl perf --stream -x 0 --offset first --drain\n" +
			"  brokerctl perf -z 10 -y 100 --stream-uri rabbitmq-stream://127.0.0.1  # 100 readers at the end of a stream",
		Args: NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return runPerf(cmd, o, f) },
	}
	addPerfFlags(cmd, &o, &f)
	cmd.AddCommand(scenarioCommand())
	return cmd
}

func scenarioCommand() *cobra.Command {
	var list strings.Builder
	var names []string
	for _, s := range perf.Scenarios {
		fmt.Fprintf(&list, "\n  %-14s %s", s.Name, s.About)
		names = append(names, s.Name)
	}
	unset, given := perf.DefaultOptions(), perfFlags{}
	cmd := &cobra.Command{
		Use:   "scenario NAME",
		Short: "Generate a load that has a name",
		Long: "scenario is perf with the flags of a load that is measured again and again, for ten seconds or until all messages are through.\n" +
			"Flags change it.\n\nScenarios:" + list.String(),
		Example: "  brokerctl perf scenario persistent\n" +
			"  brokerctl perf scenario rate -z 30 --uri amqp://guest:guest@other:5672/",
		ValidArgs: names,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || perf.FindScenario(args[0]) == nil {
				return Usagef("%s takes the name of a scenario: %s", cmd.CommandPath(), strings.Join(names, ", "))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			o, f := perf.FindScenario(args[0]).Options(), perfFlags{}
			if err := changeFlags(cmd, &o, &f); err != nil {
				return err
			}
			return runPerf(cmd, o, f)
		},
	}
	addPerfFlags(cmd, &unset, &given)
	return cmd
}

// changeFlags sets in o and f what cmd was given as flags.
func changeFlags(cmd *cobra.Command, o *perf.Options, f *perfFlags) error {
	own := &cobra.Command{}
	addPerfFlags(own, o, f)
	var errs []error
	cmd.Flags().Visit(func(given *pflag.Flag) {
		flag := own.Flags().Lookup(given.Name)
		if flag == nil {
			return // not one of perf
		}
		if list, ok := given.Value.(pflag.SliceValue); ok {
			errs = append(errs, flag.Value.(pflag.SliceValue).Replace(list.GetSlice()))
			return
		}
		errs = append(errs, flag.Value.Set(given.Value.String()))
	})
	return errors.Join(errs...)
}

func addPerfFlags(cmd *cobra.Command, o *perf.Options, f *perfFlags) {
	s := cmd.Flags()
	s.SortFlags = false
	s.StringArrayVar(&o.URIs, "uri", o.URIs, "broker, amqp[s]:// or mqtt[s]://; repeat it to spread the connections over several")
	s.IntVar(&o.ConnectAhead, "connect-ahead", o.ConnectAhead, "connections that are opened at the same time (32)")
	s.IntVarP(&o.Producers, "producers", "x", o.Producers, "publishing channels, 0 to consume only")
	s.IntVarP(&o.Consumers, "consumers", "y", o.Consumers, "consuming channels, 0 to publish only")
	s.IntVar(&o.Channels, "channels", o.Channels, "channels (producers or consumers) per connection")
	s.IntVar(&o.Queues, "queues", o.Queues, "number of queues, 0 to publish without any")
	s.StringVarP(&o.QueuePattern, "queue-pattern", "u", o.QueuePattern, "name of the queues, %d is the number")
	s.StringArrayVar(&f.queueArgs, "queue-arg", nil, "argument of queue.declare as name=value, repeatable (numbers and true, false are such)")
	s.StringVarP(&o.Exchange, "exchange", "e", o.Exchange, "exchange to publish to, empty for the default exchange")
	s.StringVarP(&o.ExchangeType, "type", "t", o.ExchangeType, "direct, fanout, topic or headers")
	s.StringVarP(&o.RoutingKey, "routing-key", "k", o.RoutingKey, "routing key of all messages, so that each goes to all queues (the name of one queue)")
	s.IntVar(&o.RoutingKeys, "routing-keys", o.RoutingKeys, "numbered routing keys that go to a fanout exchange in turn, such as for message groups")
	s.StringVar(&o.BindingKey, "binding-key", o.BindingKey, "binding key, such as a topic pattern (the routing key)")
	s.IntVar(&o.Bindings, "bindings", o.Bindings, "bindings with a routing key each, spread over the queues, 0 for one for each queue")
	s.BoolVar(&o.Services, "services", o.Services, "give each message its own id, headers, routing key and write; needs a topic exchange")
	s.IntVar(&o.Copies, "copies", o.Copies, "with --services: queues that each message reaches (default: 1)")
	s.BoolVarP(&o.Predeclared, "predeclared", "p", o.Predeclared, "use existing queues and bindings, declare and delete nothing")
	s.BoolVar(&f.durable, "durable", false, "durable queues and exchange (as --persistent)")
	s.BoolVar(&o.AutoDelete, "auto-delete", o.AutoDelete, "auto-delete queues")

	s.IntVar(&o.QoS, "qos", o.QoS, "QoS over MQTT, where the queues are topics of which each consumer receives all messages (confirm 20)")
	s.BoolVar(&o.AMQP10, "amqp10", o.AMQP10, "publish and consume over AMQP 1.0: settled without --confirm; --prefetch is the credit (10000)")
	s.BoolVar(&o.BareAddresses, "bare-addresses", o.BareAddresses, "with --amqp10: address queues by name and declare nothing, for brokers without 0-9-1")
	s.BoolVar(&o.Stream, "stream", o.Stream, "use streams, of which each consumer receives all messages (prefetch 1000)")
	s.StringArrayVar(&o.StreamURIs, "stream-uri", o.StreamURIs,
		"publish and consume over the stream protocol at this rabbitmq-stream:// URI, repeatable (confirm 10000, prefetch 10 chunks)")
	s.StringVar(&o.Offset, "offset", o.Offset, "where consumers of a stream start: first, last or next (next)")

	s.IntVarP(&o.Size, "size", "s", o.Size, "bytes per message")
	s.BoolVar(&o.Persistent, "persistent", o.Persistent, "persistent messages")
	s.BoolVar(&o.Mandatory, "mandatory", o.Mandatory, "have messages returned that no queue takes")
	s.IntVarP(&o.Confirm, "confirm", "c", o.Confirm, "publish with confirms, this many outstanding per producer, 0 for none")
	s.Float64VarP(&o.Rate, "rate", "r", o.Rate, "messages per second and producer, 0 for as many as possible")

	s.IntVarP(&o.Prefetch, "prefetch", "q", o.Prefetch, "prefetch count per consumer, 0 for no limit")
	s.BoolVarP(&o.AutoAck, "auto-ack", "a", o.AutoAck, "consume without acknowledgements")
	s.IntVarP(&o.MultiAck, "multi-ack", "A", o.MultiAck, "acknowledge every N messages, 0 for what was read at once")
	s.Var((*Duration)(&o.ConsumerDelay), "consumer-delay", "time that a consumer works on each message")
	s.Var((*Duration)(&o.Work), "work", "mean time before each acknowledgement; a consumer works on all its prefetched messages at once")
	s.Var((*Duration)(&o.ConsumerLag), "consumer-lag", "age at which consumers take a message, which keeps up a backlog")

	s.Var((*Duration)(&o.LineDelay), "line-delay", "have the line to the broker take this long, each way")

	s.VarP((*Duration)(&o.Duration), "duration", "z", "time to run, 0 for no limit")
	s.Int64VarP(&o.Count, "count", "C", o.Count, "messages per producer, 0 for no limit")
	s.Var((*Duration)(&o.Warmup), "warmup", "time to run before anything counts")
	s.BoolVar(&o.Drain, "drain", o.Drain, "consume until the queues are empty")
	s.Var((*Duration)(&o.DrainTimeout), "drain-timeout", "give up draining when nothing arrives for this long")
	s.BoolVar(&o.Verify, "verify", o.Verify, "check that each message arrives once and in order; exit code 1 if not")
	s.BoolVar(&o.Purge, "purge", o.Purge, "empty the queues first")
	s.BoolVar(&o.Keep, "keep", o.Keep, "leave queues and exchange behind")

	s.VarP((*Duration)(&o.ReportInterval), "report-interval", "i", "time between two lines")
	s.IntSliceVar(&o.BrokerPIDs, "broker-pid", o.BrokerPIDs, "the broker's processes on this machine, to report CPU, disk bytes and syncs per message (Linux)")
	s.BoolVar(&f.noProgress, "no-progress", false, "print the summary only")
	s.StringVar(&f.output, "output", "text", "what to print on standard output: text or json (progress then goes to standard error)")
	s.StringVar(&f.jsonFile, "json", "", "write the summary as JSON to this file, too")
}

func runPerf(cmd *cobra.Command, o perf.Options, f perfFlags) error {
	if o.Durable = f.durable; !cmd.Flags().Changed("durable") {
		o.Durable = o.Persistent || o.Operation != ""
	}
	for _, a := range f.queueArgs {
		name, value, ok := strings.Cut(a, "=")
		if !ok || name == "" {
			return Usagef("queue argument %q is not name=value", a)
		}
		o.QueueArguments = o.QueueArguments.Set(name, argument(value))
	}
	if f.output != "text" && f.output != "json" {
		return Usagef("output %q is neither text nor json", f.output)
	}
	if err := o.Validate(); err != nil {
		return UsageError(err)
	}
	switch {
	case f.noProgress:
	case f.output == "json":
		o.Progress = cmd.ErrOrStderr()
	default:
		o.Progress = cmd.OutOrStdout()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // so that a second signal ends the process at once
	report, err := perf.Run(ctx, o)
	if report == nil {
		return err
	}
	write := report.WriteText
	if f.output == "json" {
		write = report.WriteJSON
	}
	err = errors.Join(err, write(cmd.OutOrStdout()))
	if f.jsonFile != "" {
		err = errors.Join(err, writeFile(f.jsonFile, report))
	}
	if v := report.Verification; err == nil && v != nil && !v.OK {
		return errVerification
	}
	return err
}

func writeFile(name string, report *perf.Report) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(report.WriteJSON(file), file.Close())
}

// argument reads a value of --queue-arg.
func argument(s string) wire.Value {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return wire.Int64(n)
	}
	if s == "true" || s == "false" {
		return wire.Bool(s == "true")
	}
	return wire.String(s)
}

// Duration is a flag value that takes a plain number as seconds.
type Duration time.Duration

func (d *Duration) Set(s string) error {
	if n, err := strconv.ParseFloat(s, 64); err == nil && n >= 0 && n < 1e9 {
		*d = Duration(n * float64(time.Second))
		return nil
	}
	v, err := units.Duration(s)
	if err != nil {
		return fmt.Errorf("%q is neither a number of seconds nor a duration such as 1m30s", s)
	}
	*d = Duration(v)
	return nil
}

func (d *Duration) String() string { return time.Duration(*d).String() }

func (d *Duration) Type() string { return "duration" }
