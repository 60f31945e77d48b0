// Package s3 keeps backups in S3-compatible object storage. Only brokerctl links it.
//
// Each file of a backup is one object, so a backup can be copied between a bucket and a directory
// with any tool. Each request carries one file or a piece of one, has a time limit, and is repeated
// after a transient error. No connection stays open while a restore waits for the cluster.
//
// The address and the keys come from AWS's environment variables or profile. The package never asks
// a cloud's metadata service.
package s3
