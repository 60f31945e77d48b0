// Package conformance checks a broker's exact replies on the wire. A case is a script of frames to
// send and frames to expect; type script explains the syntax. A case's ID names what it checks: a
// rule in docs/behaviour.md (S and its number) or a recorded trace (R and its number). rules.txt
// cites the cases of each rule, and TestLines checks the citations.
//
// By default the suite starts its nodes in the test process. It repeats the cases about queues with
// quorum queues; quorum.txt lists those that must differ there, and why.
//
// With AMQP_URL set, the suite tests that broker instead. The broker must be empty, and the user
// must have all permissions. Cases that need administrative access, special settings or a restart
// are skipped. AMQP_LIST names a file in this folder with the cases that are known to differ on
// that broker: these must differ, and all others must pass. Set AMQP_QUEUES=quorum if the broker's
// default queue type is quorum.
//
//	go test ./test/conformance/
//	AMQP_URL=amqp://guest:guest@127.0.0.1:5672/ AMQP_LIST=rabbitmq.txt go test ./test/conformance/
package conformance
