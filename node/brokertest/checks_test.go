package brokertest_test

import _ "github.com/brokerd/brokerd/test/kit/testchecks"
