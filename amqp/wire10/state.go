package wire10

// Error is the reason for a rejection, or for the end of a link, session or connection.
type Error struct {
	Condition   string // such as "amqp:not-found"
	Description string
	Info        Value // map
}

func (e *Error) Error() string { return e.Condition + ": " + e.Description }

// append appends null if e is nil.
func (e *Error) append(b []byte) []byte {
	if e == nil {
		return AppendNull(b)
	}
	b, start := Begin(AppendDescriptor(b, CodeError))
	return EndFields(AppendValue(AppendString(AppendSymbol(b, e.Condition), e.Description), e.Info), start)
}

func (r *fieldReader) error() *Error {
	v := r.Next()
	if v.Code() != CodeError {
		return nil
	}
	f := fieldReader{Items: v.Items()}
	return &Error{Condition: f.text(), Description: f.text(), Info: f.table()}
}

// State is the state of a delivery. The zero State is none.
type State struct {
	Code byte // from CodeReceived to CodeModified, CodeDeclared, or 0
	// Transaction is the id of the transaction that the delivery or its outcome belongs to, or nil.
	// With CodeDeclared it is the id of the new transaction.
	Transaction []byte
	Error       *Error // of CodeRejected, or nil
	// These belong to CodeModified.
	Failed, Undeliverable bool
	Annotations           Value
}

// state reads the next field into s, which is zero.
func (r *fieldReader) state(s *State) {
	if r.left == 0 {
		return
	}
	v := r.Next()
	if s.Code = v.Code(); s.Code == CodeTransactional {
		it := v.Items()
		s.Transaction, v = it.Next().Bytes(), it.Next()
		s.Code, r.bad = v.Code(), r.bad || s.Transaction == nil
	}
	f := fieldReader{Items: v.Items()}
	switch s.Code {
	case CodeReceived, CodeAccepted, CodeReleased:
	case CodeRejected:
		s.Error = f.error()
	case CodeModified:
		s.Failed, s.Undeliverable, s.Annotations = f.flag(), f.flag(), f.table()
	case CodeDeclared:
		s.Transaction = f.Next().Bytes()
	default:
		f.bad = v.Kind() != Null
	}
	r.bad = r.bad || f.bad
}

// Append appends s as a value.
func (s *State) Append(b []byte) []byte {
	if s.Transaction == nil || s.Code == CodeDeclared {
		return s.appendOutcome(b)
	}
	b, start := Begin(AppendDescriptor(b, CodeTransactional))
	return EndFields(s.appendOutcome(AppendBinary(b, s.Transaction)), start)
}

func (s *State) appendOutcome(b []byte) []byte {
	if s.Code == 0 {
		return AppendNull(b)
	}
	b, start := Begin(AppendDescriptor(b, uint64(s.Code)))
	switch s.Code {
	case CodeRejected:
		b = s.Error.append(b)
	case CodeModified:
		b = AppendValue(AppendBool(AppendBool(b, s.Failed), s.Undeliverable), s.Annotations)
	case CodeDeclared:
		b = AppendBinary(b, s.Transaction)
	}
	return EndFields(b, start)
}

// Terminus is the source or the target of a link.
type Terminus struct {
	Coordinator    bool   // a target that controls transactions; it has only Capabilities
	Address        string // empty for none
	Durable        uint32 // 0 for a terminus that is not durable
	ExpiryPolicy   string
	Timeout        uint32 // seconds
	Dynamic        bool
	NodeProperties Value // map
	Capabilities   Value // see Symbols

	// Only a source has these.
	DistributionMode string // "move", "copy" or empty
	Filter           Value  // map
	DefaultOutcome   State
	Outcomes         Value // see Symbols
}

// terminus reads a source or a target, as code says.
func (r *fieldReader) terminus(code byte) *Terminus {
	v := r.Next()
	f := fieldReader{Items: v.Items()}
	if code == CodeTarget && v.Code() == CodeCoordinator {
		return &Terminus{Coordinator: true, Capabilities: f.Next()}
	}
	if v.Code() != code {
		r.bad = r.bad || v.Kind() != Null
		return nil
	}
	t := &Terminus{Address: f.text(), Durable: f.number().N, ExpiryPolicy: f.text(), Timeout: f.number().N,
		Dynamic: f.flag(), NodeProperties: f.table()}
	if code == CodeSource {
		t.DistributionMode, t.Filter = f.text(), f.table()
		f.state(&t.DefaultOutcome)
		t.Outcomes = f.Next()
	}
	t.Capabilities, r.bad = f.Next(), r.bad || f.bad
	return t
}

func (t *Terminus) append(b []byte, code uint64) []byte {
	if t == nil {
		return AppendNull(b)
	}
	if t.Coordinator {
		code = CodeCoordinator
	}
	b, start := Begin(AppendDescriptor(b, code))
	if code != CodeCoordinator {
		b = AppendUint(appendText(b, codeString, t.Address), t.Durable)
		b = AppendUint(appendText(b, codeSymbol, t.ExpiryPolicy), t.Timeout)
		b = AppendValue(AppendBool(b, t.Dynamic), t.NodeProperties)
	}
	if code == CodeSource {
		b = AppendValue(appendText(b, codeSymbol, t.DistributionMode), t.Filter)
		b = AppendValue(t.DefaultOutcome.Append(b), t.Outcomes)
	}
	return EndFields(AppendValue(b, t.Capabilities), start)
}
