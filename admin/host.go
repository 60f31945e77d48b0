package admin

import "time"

// Host is the node's process. Its methods are safe for concurrent use and do not block.
type Host interface {
	// Usage returns what the process uses.
	Usage() Usage
	// Listeners returns what the node listens on.
	Listeners() []Listener
	// Settings returns the configuration in force.
	Settings() []Setting
	// Adjust changes live settings. On error it changes none.
	Adjust(values map[string]string) error
	// DataDir returns the absolute path of the data directory.
	DataDir() string
	// Certificates returns the certificates of the listeners.
	Certificates() []Certificate
}

// Usage is the resource usage of a process, in bytes unless noted. 0 means unknown.
type Usage struct {
	Memory, MemoryLimit  int64
	MessageMemory        int64
	DiskFree, DiskMin    int64
	Store                int64
	FDs, MaxFDs          int64  // file descriptors
	FewFDs               bool   // so few are left that clients are refused
	StoreTrouble         string // why the store cannot write or reclaim space, if so
	StoreRemedy          string // what to do about that
	Damage               string // messages lost on disk since the start, if any
	DamageRemedy         string // what to do about that
	Release              string // name and version of the program
	MaxClientConnections int

	DiskReads, DiskWrites                 int64  // of the store, since the start
	HTTPLoginsAccepted, HTTPLoginsRefused uint64 // since the start

	Mechanisms []string // the enabled SASL mechanisms
}

// Listener is an open port.
type Listener struct{ Protocol, Address string }

// Setting is a configuration key.
type Setting struct {
	Key, Value, Default, Help string
	Live                      bool // Host.Adjust can change it
}

// Certificate is a certificate of a listener.
type Certificate struct {
	Listener string // configuration section
	Subject  string
	Expires  time.Time
}
