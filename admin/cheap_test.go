package admin

import _ "github.com/brokerd/brokerd/test/kit/testcheap"
