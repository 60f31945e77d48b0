package admin

import "time"

// Host is the process that the node runs in. Methods are safe for concurrent use and do not wait.
type Host interface {
	// Usage returns what the process uses.
	Usage() Usage
	// Listeners returns what the node listens on.
	Listeners() []Listener
	// Settings returns the configuration in force.
	Settings() []Setting
	// Adjust gives live keys of the configuration other values. After an error nothing has changed.
	Adjust(values map[string]string) error
	// DataDir returns the absolute path of the data directory.
	DataDir() string
	// Certificates returns the certificates that listeners show.
	Certificates() []Certificate
}

// Usage is what a process uses, in bytes unless said; 0 stands for not known.
type Usage struct {
	Memory, MemoryLimit  int64
	MessageMemory        int64
	DiskFree, DiskMin    int64
	Store                int64
	FDs, MaxFDs          int64  // file descriptors
	FewFDs               bool   // so few are left that clients are refused
	StoreTrouble         string // what keeps the store from storing messages or giving space back, empty if there is nothing
	StoreRemedy          string // what to do about that
	Damage               string // what the disk has lost of messages since the start, empty for nothing
	DamageRemedy         string // what to do about that
	Release              string // name and version of the program
	MemoryAlarm          bool
	DiskAlarm            bool
	MaxClientConnections int

	HTTPLoginsAccepted, HTTPLoginsRefused uint64 // since the start

	Mechanisms []string // of SASL, those that are enabled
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
