package losses

import _ "github.com/brokerd/brokerd/test/kit/testchecks"
