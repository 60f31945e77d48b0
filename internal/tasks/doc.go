// Package tasks runs what a node does besides answering calls, and ends it when the node closes.
//
// A broker has one [Tasks]. The packages of the cluster start their goroutines with it, and take from it the contexts that bound what they
// wait for. It knows nothing of what the tasks do.
//
// A node closes in two steps. At first it only leaves: [Tasks.Staying] ends, so that whoever waits for another node gives up, while tasks that
// have something to bring to an end go on. [Tasks.Close] waits for those, and then [Tasks.Context] ends, too.
//
// Concurrency: a Tasks is safe for concurrent use. Only Close waits.
package tasks
