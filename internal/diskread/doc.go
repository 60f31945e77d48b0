// Package diskread owns the difference between data that cannot be read and data that is damaged.
//
// Only the disk's answer proves damage: bytes that fail their check, or a file that is too short or
// missing. A read that fails proves nothing, however often it fails, because network storage and
// loose cables return the same errors as a dead sector. Code that deletes, truncates, skips or
// replaces stored data after an error first asks [Failed]. If that holds, it keeps the data, reports
// the error and reads again later.
//
// There are two ways out of an error that stays. After [Patience] a node may replace its copy with
// a verified one. And an operator can turn the unreadable sectors into damage ([WriteOff]).
//
// The storage packages read through this package, so that a test can make any read fail ([Inject]).
// All functions may be called concurrently.
package diskread
