package testdir

import "github.com/brokerd/brokerd/internal/machine"

// Machine is the operating system with small journal files, for nodes inside a test's process.
var Machine = machine.Machine{JournalFileSize: 4 << 20}
