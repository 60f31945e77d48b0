// Package budget bounds the memory that a node spends on its clients' input.
//
// A connection or request has an [Account]. It reserves each buffer before it fills it, and waits
// while the budget is used up. The budget grows into memory that the node can spare. Five rules
// keep the waiting accounts moving:
//
//   - Small reservations pass large ones, which may use only half of the room.
//   - An owner that holds little passes those that hold much, and is not evicted for them.
//   - One account at a time may exceed the budget. Accounts that all hold a part and need more
//     therefore finish one after the other.
//   - An account whose transactions or messages overlap takes turns with those that wait.
//   - If the line stands still, the accounts whose clients have stopped sending are evicted.
//
// A complete message cannot wait for memory, because it has some already. Its later stages are only
// counted ([Budget.Count]), and the readers that feed a stage stop while it is [Budget.Full].
// Windows and caches of messages count their bytes with a [Tally].
//
// All methods are safe for concurrent use. The package calls no other code with a lock held.
package budget
