// Package e2e tests brokerd as a user sees it. It builds the program, runs it as a process on a
// loopback port, and talks to it with independent client libraries or raw AMQP frames. Cluster
// tests start several processes, connected by proxies that can cut, stall or slow their traffic.
//
//	go test -tags e2e ./test/e2e/
//
// Tests that measure a broker's time or memory run first, one at a time. The others run in
// parallel. These flags can follow -args:
//
//	-long            use the full sizes and durations
//	-rounds, -seed   the number of kills in TestKill, and the seed of all random choices
//	-race-brokerd    build the broker with the race detector
//	-brokerd         test this program instead of building one
//	-standby         run TestStandbyFigures; -standby-rate and -standby-idle change its load
//	-from            the commits that TestClusterUpgrade upgrades from
//	-soak            the duration of TestSoak, which is skipped otherwise
//	-apps            where the applications and Keycloak are installed; their tests are skipped otherwise
//
// Client programs in other languages are in test/clients, and .ci/run installs what they need.
// E2E_PYTHON and E2E_NODE select the interpreters, and NODE_PATH an existing copy of amqplib. A
// test whose client is missing is skipped, or fails if CI=true.
package e2e
