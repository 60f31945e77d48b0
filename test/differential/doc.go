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
// No step sleeps. It waits for a confirm, for a known number of messages, or for a marker that
// follows them. The generator avoids what RabbitMQ itself leaves to timing, such as the order of
// dead letters from two queues.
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
package differential
