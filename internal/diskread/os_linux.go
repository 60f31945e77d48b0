package diskread

import "syscall"

// uncached is the flag for reads that bypass the page cache.
const uncached = syscall.O_DIRECT
