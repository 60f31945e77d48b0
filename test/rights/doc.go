// Package rights tests, on whole nodes and fake time, that nothing goes on for an identity that has
// lost the right to it. Each kind of long-running work is a row in work_test.go, and each way to lose
// a right a column in table_test.go.
package rights
