package standby

import _ "github.com/brokerd/brokerd/test/kit/testcheap"
