// Package failover specifies by example what clients see when nodes fail.
//
// Each file in testdata is a script for a new cluster of the nodes n1, n2 and n3, on fake time. A line
// that starts with ">" is a command, and the lines below it are its expected output. "#" starts a
// comment. Commands that succeed print nothing unless this list says so.
//
//	declare NODE QUEUE TYPE [ARGUMENT=VALUE...]   NODE becomes the leader
//	publish NODE QUEUE BODY...                    prints each confirm or nack
//	consume NODE QUEUE CLIENT PREFETCH            reads a stream from its start
//	received CLIENT                               waits 5 s, and prints what has arrived
//	ack CLIENT, reject CLIENT                     settles all that received has printed
//	health NODE                                   prints "ok" or "failing"
//	kill, cut-power, stop, start, isolate, slow-disk, hang-disk, mend-disk, drain NODE...
//	cut NODE NODE, heal
//	wait DURATION
//	after DURATION COMMAND                        runs COMMAND later, beside the script, without output
//	within DURATION COMMAND                       prints how long COMMAND took if that was longer
package failover
