// Package slots divides a fixed pool, such as the streams of the admin API, among its users.
//
// There is one rule: an owner gets more only while it then holds no more than was free. One owner
// alone thus gets half of a [Pool], the next one a quarter, and an owner that holds nothing gets
// whatever is free. Each [Rank] above Tenant has a reserve that the lower ranks cannot take. Owners
// that wait are served in turn, and the requests of one owner in order.
//
// The package is for what is soon given back. Package share divides memory that is not.
package slots
