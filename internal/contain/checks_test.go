package contain

import _ "github.com/brokerd/brokerd/test/kit/testchecks"
