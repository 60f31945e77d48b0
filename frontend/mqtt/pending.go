package mqtt

import "errors"

var errPending = errors.ErrUnsupported
