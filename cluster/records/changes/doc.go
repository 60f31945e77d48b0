// Package changes remembers the latest changes of the metadata that can break an application, so that
// a diagnosis can name them.
//
// Every node notes them as it applies them, with their cascades and former values, and keeps them
// only in memory. So a diagnosis needs neither a disk nor another node. Who has made a change is in
// the audit trail. A [Log] is safe for concurrent use.
package changes
