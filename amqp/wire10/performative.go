package wire10

import "math"

// Open begins a connection.
type Open struct {
	ContainerID, Hostname string
	FrameMax              uint32 // bytes
	ChannelMax            uint16
	IdleTimeout           uint32 // milliseconds, 0 for none
	Offered, Desired      Value  // capabilities, see Symbols
	Properties            Value  // map
}

// Decode reads Frame.Fields.
func (o *Open) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*o = Open{ContainerID: r.text(), Hostname: r.text(), FrameMax: r.number().Or(math.MaxUint32),
		ChannelMax: uint16(r.number().Or(math.MaxUint16)), IdleTimeout: r.number().N}
	r.skip(2) // locales
	o.Offered, o.Desired, o.Properties = r.Next(), r.Next(), r.table()
	return r.err(CodeOpen)
}

// Append appends a frame.
func (o *Open) Append(b []byte, channel uint16) []byte {
	b, start := BeginFrame(b, channel, CodeOpen)
	b = appendText(AppendString(b, o.ContainerID), codeString, o.Hostname)
	b = AppendUshort(AppendUint(b, o.FrameMax), o.ChannelMax)
	b = append(Optional{o.IdleTimeout, o.IdleTimeout > 0}.append(b), codeNull, codeNull)
	return EndFrame(AppendValue(AppendValue(AppendValue(b, o.Offered), o.Desired), o.Properties), start, 0)
}

// BeginSession is the performative begin. Windows count transfer frames.
type BeginSession struct {
	RemoteChannel                                             Optional // set in the answer
	NextOutgoingID, IncomingWindow, OutgoingWindow, HandleMax uint32
}

// Decode reads Frame.Fields.
func (s *BeginSession) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*s = BeginSession{r.number(), r.mandatory(), r.mandatory(), r.mandatory(), r.number().Or(math.MaxUint32)}
	return r.err(CodeBegin)
}

// Append appends a frame.
func (s *BeginSession) Append(b []byte, channel uint16) []byte {
	b, start := BeginFrame(b, channel, CodeBegin)
	if s.RemoteChannel.Set {
		b = AppendUshort(b, uint16(s.RemoteChannel.N))
	} else {
		b = AppendNull(b)
	}
	b = AppendUint(AppendUint(b, s.NextOutgoingID), s.IncomingWindow)
	return EndFrame(AppendUint(AppendUint(b, s.OutgoingWindow), s.HandleMax), start, 0)
}

// The values of Attach.SendMode.
const (
	SendUnsettled = iota
	SendSettled
	SendMixed
)

// Attach begins a link.
type Attach struct {
	Name           string
	Handle         uint32
	Receiver       bool // the role of the frame's sender
	SendMode       uint8
	SettleSecond   bool      // the receiver settles only after the sender has
	Source, Target *Terminus // nil for none
	DeliveryCount  uint32    // the sender's initial one
	MaxMessageSize uint64    // bytes, 0 for no limit
	Properties     Value     // map
}

// Decode reads Frame.Fields.
func (a *Attach) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*a = Attach{Name: r.text(), Handle: r.mandatory(), Receiver: r.flag(), SendMode: uint8(min(r.number().Or(SendMixed), SendMixed)),
		SettleSecond: r.number().N == 1, Source: r.terminus(CodeSource), Target: r.terminus(CodeTarget)}
	r.skip(2) // unsettled deliveries
	a.DeliveryCount, a.MaxMessageSize = r.number().N, r.of(Ubyte, Ulong).Uint()
	r.skip(2) // capabilities
	a.Properties = r.table()
	return r.err(CodeAttach)
}

// Append appends a frame.
func (a *Attach) Append(b []byte, channel uint16) []byte {
	var receiveMode uint8
	if a.SettleSecond {
		receiveMode = 1
	}
	b, start := BeginFrame(b, channel, CodeAttach)
	b = AppendBool(AppendUint(AppendString(b, a.Name), a.Handle), a.Receiver)
	b = AppendUbyte(AppendUbyte(b, a.SendMode), receiveMode)
	b = append(a.Target.append(a.Source.append(b, CodeSource), CodeTarget), codeNull, codeNull)
	b = AppendUlong(Optional{a.DeliveryCount, !a.Receiver}.append(b), a.MaxMessageSize)
	return EndFrame(AppendValue(append(b, codeNull, codeNull), a.Properties), start, 0)
}

// Flow updates the windows of a session and, if Handle is set, the credit of a link.
type Flow struct {
	NextIncomingID                                 Optional
	IncomingWindow, NextOutgoingID, OutgoingWindow uint32
	Handle, DeliveryCount, Credit, Available       Optional
	Drain, Echo                                    bool
	Properties                                     Value // map
}

// Decode reads Frame.Fields.
func (f *Flow) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*f = Flow{r.number(), r.mandatory(), r.mandatory(), r.mandatory(), r.number(), r.number(), r.number(), r.number(),
		r.flag(), r.flag(), r.table()}
	return r.err(CodeFlow)
}

// Append appends a frame.
func (f *Flow) Append(b []byte, channel uint16) []byte {
	b, start := BeginFrame(b, channel, CodeFlow)
	b = AppendUint(f.NextIncomingID.append(b), f.IncomingWindow)
	b = AppendUint(AppendUint(b, f.NextOutgoingID), f.OutgoingWindow)
	b = f.Available.append(f.Credit.append(f.DeliveryCount.append(f.Handle.append(b))))
	return EndFrame(AppendValue(AppendBool(AppendBool(b, f.Drain), f.Echo), f.Properties), start, 0)
}

// Transfer carries a message, or with More a part of it.
type Transfer struct {
	Handle        uint32
	DeliveryID    Optional // may be absent after the first part
	Tag           []byte   // at most 32 bytes
	Format        uint32
	Settled, More bool
	State         State
	Aborted       bool
}

// Decode reads Frame.Fields.
func (t *Transfer) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*t = Transfer{}
	t.Handle, t.DeliveryID, t.Tag = r.mandatory(), r.number(), r.of(Binary, Binary).data
	if t.Format, t.Settled, t.More = r.number().N, r.flag(), r.flag(); r.left > 0 {
		r.skip(1) // rcv-settle-mode
		r.state(&t.State)
		r.skip(1) // resume
		t.Aborted = r.flag()
	}
	return r.err(CodeTransfer)
}

// Append appends a frame except for its payload, which the caller appends.
func (t *Transfer) Append(b []byte, channel uint16, payloadLen int) []byte {
	b, start := BeginFrame(b, channel, CodeTransfer)
	b = AppendBinary(t.DeliveryID.append(AppendUint(b, t.Handle)), t.Tag)
	b = AppendBool(AppendBool(AppendUint(b, t.Format), t.Settled), t.More)
	if t.State.Code == 0 && t.State.Transaction == nil && !t.Aborted { // saves counting the fields
		b[start-3], b[start-2], b[start-1] = codeList, byte(1+len(b)-start), 6
		return setFrameSize(b, start, payloadLen)
	}
	return EndFrame(AppendBool(AppendNull(t.State.Append(AppendNull(b))), t.Aborted), start, payloadLen)
}

// Disposition sets the state of the deliveries from First to Last.
type Disposition struct {
	Receiver    bool // the role of the frame's sender
	First, Last uint32
	Settled     bool
	State       State
}

// Decode reads Frame.Fields.
func (d *Disposition) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*d = Disposition{Receiver: r.flag(), First: r.mandatory()}
	d.Last, d.Settled = r.number().Or(d.First), r.flag()
	r.state(&d.State)
	return r.err(CodeDisposition)
}

// Append appends a frame.
func (d *Disposition) Append(b []byte, channel uint16) []byte {
	b, start := BeginFrame(b, channel, CodeDisposition)
	b = Optional{d.Last, d.Last != d.First}.append(AppendUint(AppendBool(b, d.Receiver), d.First))
	return EndFrame(d.State.Append(AppendBool(b, d.Settled)), start, 0)
}

// Detach ends a link.
type Detach struct {
	Handle uint32
	Closed bool
	Error  *Error
}

// Decode reads Frame.Fields.
func (d *Detach) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*d = Detach{r.mandatory(), r.flag(), r.error()}
	return r.err(CodeDetach)
}

// Append appends a frame.
func (d *Detach) Append(b []byte, channel uint16) []byte {
	b, start := BeginFrame(b, channel, CodeDetach)
	return EndFrame(d.Error.append(AppendBool(AppendUint(b, d.Handle), d.Closed)), start, 0)
}

// End ends a session or, as the performative close, the connection.
type End struct {
	Connection bool
	Error      *Error
}

// Decode reads Frame.Fields.
func (e *End) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*e = End{v.Code() == CodeClose, r.error()}
	return r.err(CodeEnd)
}

// Append appends a frame.
func (e *End) Append(b []byte, channel uint16) []byte {
	code := byte(CodeEnd)
	if e.Connection {
		code = CodeClose
	}
	b, start := BeginFrame(b, channel, code)
	return EndFrame(e.Error.append(b), start, 0)
}

// SASLInit chooses a mechanism. The other frames of SASL have one field that matters, and need no
// more than [BeginFrame] and [Value.Items].
type SASLInit struct {
	Mechanism string
	Response  []byte // nil if the client waits for a challenge
}

// Decode reads Frame.Fields.
func (s *SASLInit) Decode(v Value) error {
	r := fieldReader{Items: v.Items()}
	*s = SASLInit{r.text(), r.of(Binary, String).Bytes()}
	return r.err(CodeSASLInit)
}

// Append appends a frame.
func (s *SASLInit) Append(b []byte, channel uint16) []byte {
	b, start := BeginFrame(b, channel, CodeSASLInit)
	return EndFrame(AppendBinary(AppendSymbol(b, s.Mechanism), s.Response), start, 0)
}
