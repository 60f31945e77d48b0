// Package simulation tests random combinations of features under faults, on a whole cluster in one
// process and on fake time.
//
//	make simulate SEEDS=1000                          new seeds, and which pairs of parts have met
//	make simulate SEEDS=1 SIMULATE='-seed 7'          one seed again
//	make simulate SIMULATE='-with leases -with kill'  only scenarios with these parts
//	make simulate SIMULATE=-mixed                     a quarter of the seeds with a standby
//	make simulate SCHEDULE=1                          runs that replay
//	make simulate SIMULATE='-run TestReplay -replay DIR'
//
// A seed chooses three lanes and a schedule of faults and operations. A lane is a virtual host with
// a queue, publishers, consumers and features. parts.go and events.go list all choices. A series
// goes on after a failure, and lists all in the end. A failure's scenario, history and logs are
// saved, and so are those of the smallest scenario that still broke the same rule. Copy that to
// testdata with the fix.
//
// A seed alone does not fix the order of goroutines. SCHEDULE is a second seed for that and for all
// other chance, and builds the tests with an overlay for Go's runtime (package overlay). The same
// seeds then give the same history in about seven cases of ten, which TestSameHistory measures. A
// change to the code may give another, so try a fix with -schedules=20. That flag also applies to
// TestSaved. A schedule switches goroutines only where they wait or yield, so only a run without
// one can meet a data race.
//
// A series prints how many cases each rule has judged, how many had an excuse, and how many would
// have failed without it.
//
// The seed also draws the limits and times of each lane (values.go). In half of the seeds, faults and
// moves come right after a settlement (aim.go). A round trip between two nodes takes 0 to 100 ms.
//
// Half of the seeds have the defaults of the image (rabbitmode.go). A quarter start with the behaviour
// and the formats of an earlier release, and finish the upgrade amid the faults (upgrade.go). With
// "-with rabbitmq-mode" or "-with upgrade-finish", all do.
//
// A series of 20 or more seeds without "-with" fails if a rule judges nothing. It also fails if a rule
// excuses more than its share, by more than chance can explain (contract.Series). That share is half
// for most rules, and a tenth for quorum acknowledgements. So the seeds take turns to add a lane
// and an event for the rare rules (turns.go), and what only a calm cluster promises is tried again after
// the faults (retrials.go). A plain "go test" runs the scenarios in defaults_test.go.
//
// A seed may also choose short logs, shortages of memory and disk, and workloads that run beside the
// lanes: temporary queues, retained messages, wills, redrives, undo and broadcasts. See workloads.go. One
// applies random definitions files under traffic, and most sudden faults then strike in the middle of a file
// (deployer.go). A power cut may strike a leader whose disk lags (lagging.go). In the end one node may turn
// sick, and the others must stay fast (sickness.go). A second process may then claim a member's place
// (second.go).
//
// About half of the seeds have a passing fault of 1 to 50 s on one node: read errors, a stalled disk or
// network, the loss of large packets, or a wrong clock (passing.go). Afterwards nothing confirmed may be
// missing, and no node may need a restart.
//
// A seed with a backup ends by comparing a restored cluster with a restarted one (restored.go).
//
// "-with standby" adds a second cluster that follows the first, faults of it and between the two,
// switchovers and forced promotions. standby.go lists these parts; other seeds have none of them.
// Their operator also rotates the password, loads a definitions file, and recreates queues and virtual
// hosts. After the lanes have ended, the primary may lose a node or go back to snapshots (disasters.go).
// In a series of 100 or more such seeds, the share that a rule about losses may excuse is 15%. A
// switchover without a fault has no excuse for a repetition. The sites talk without TLS.
//
// Package contract has the rules for the lanes and workloads.
// rules_test.go lists those for the rest of the cluster.
//
// To add a feature, give it a part, say what it needs, and set it up in lane.go. It needs an
// obligation in package contract, and a proof in hidden_test.go that a broker without it fails. Add
// its rule to seriesRules, and its part to a lane in turns.go.
//
// Real sockets, signals and file systems are left to package chaos. Only package clock sees a wrong
// system clock, and a power cut spares the metadata's log.
package simulation
