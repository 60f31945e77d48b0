// Command load does the same work on brokers of five protocols, and prints a line of figures.
// test/compare/peers.sh runs it. It is a module of its own, so that brokerd does not depend on
// Kafka's client. It needs Linux.
//
// Except for Kafka it speaks the protocols itself, so that no broker pays for a slow library on the
// cores that it shares with the load. All brokers get the same habits: what is ready goes out in
// one write, and so do the acknowledgements for one read. Every message is numbered. A run ends
// only when each has arrived, and the line says whether any arrived twice.
//
// Any error ends the program. So does -limit, which bounds all loops that wait for the broker.
package main
