// Package differential runs the same programs on RabbitMQ 4.2.5 and on brokerd in RabbitMQ mode,
// and compares what clients see.
//
//	make differential SEEDS=500          500 new programs
//	make differential SEEDS=1 SEED=17    one program again
//
// A program is a list of steps. Each step runs on both brokers and notes facts: answers, and the
// order and every field of messages, events and HTTP responses. A fact that differs becomes a line
//
//	PATH: RABBITMQ => BROKERD
//
// in which "-" stands for a missing value. The test fails unless a row of differences.yaml matches
// that line. The manual's tables of differences are generated from the same file.
//
// No step of these programs sleeps. It waits for a confirm, for a known number of messages, or for a marker that
// follows them. The generator avoids what RabbitMQ itself leaves to timing, such as the order of
// dead letters from two queues.
//
// RabbitMQ has one node. Two in three random programs give brokerd three, and use any of them in
// each step.
//
// # Load and time
//
//	make loads SEEDS=300              300 new programs
//	make loads SEEDS=1 SEED=17        one program again
//	make loads BROKERD=/opt/brokerd   on another build, such as a release
//
// Each of these programs has a scene that works and one that waits. They draw backlogs and bursts
// around the limits and batch sizes of both brokers, workers that are slow, die or share a prefetch
// limit, and silences around the timeouts. They compare what arrives, what is refused, who gets how
// much, when a wait ends, and what the counts and times of the HTTP API mean. Odd seeds give brokerd
// three nodes.
//
// A busy machine may hide a difference, but must not cause one. So workers are judged by order and
// by counts, and a wait by a lower and an upper bound that are both measured.
//
// # Tools
//
// TestDifferentialTools runs programs that write objects with awkward names by HTTP, rabbitmqctl or an
// import, read them back, and delete them. It also asks RabbitMQ for its policy keys, feature flags,
// deprecated features, plugins, metrics and default Erlang terms, and tries each on brokerd.
//
// # Bad days
//
//	make baddays DAYS=35           35 new days, with faults of up to 40 s
//	make baddays DAYS=1 DAY=17     one day again
//
// TestBadDays runs three nodes of each broker with default settings. On each day one node is paused,
// isolated, cut off from one other node, short of memory or disk, killed or restarted. Several
// programs meet that fault. Each has queues of all kinds but streams, and publishers and consumers of
// AMQP 0-9-1 on all nodes, which work before, during and after it.
//
// Whatever RabbitMQ has kept in the end, brokerd must have kept: connections, queues, bindings,
// consumers and messages, confirmed or not. It may keep more.
//
// # The last release as an oracle
//
//	make oracle SEEDS=200                  an upgrade from the last release
//	make oracle FROM=1c9494aa              from an earlier one
//	make oracle ORACLE=-plant              also shows that a planted fault is found
//
// TestOracle runs the random programs on two clusters of a release. Halfway, the nodes of one
// cluster restart with the same release, and those of the other with this code. All programs share
// that restart. A difference fails unless fixes.yaml lists it, with its entry in the changelog.
//
// It also runs the command lines of commands.txt with the release, and then on an upgraded node, on a
// new one, and with this brokerctl on a node of the release. Exit codes, JSON and CSV must be the same,
// apart from new fields and appended columns. -run TestOracle/commands runs only that.
package differential
