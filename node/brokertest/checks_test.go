package brokertest_test

import _ "github.com/brokerd/brokerd/test/kit/testcheap" // also turns on the invariant checks
