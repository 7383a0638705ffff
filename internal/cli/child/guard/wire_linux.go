package guard

import (
	"encoding/binary"
	"io"
	"syscall"
	"time"

	"holdfast/internal/lib/codec"
)

// A message is its length in four bytes, and then all its fields. Both ends run the same executable, so the format has
// no version, and a complete message is sound.

// Send writes o to the guard's socket.
func (o *Order) Send(socket io.Writer) error {
	var deadline int64
	if !o.Deadline.IsZero() {
		deadline = o.Deadline.UnixNano()
	}
	b := codec.AppendUint64s(nil, uint64(o.Signal), uint64(o.Stop), uint64(deadline))
	b = appendFlags(b, o.Shared, o.Disown, o.Leave, o.Start != nil)
	if c := o.Start; c != nil {
		b = codec.AppendSpan(b, c.Path)
		b = appendStrings(appendStrings(b, c.Args), c.Env)
		b = appendFlags(b, c.Tied, c.Service)
	}
	return send(socket, b)
}

func readOrder(socket io.Reader) (o Order, err error) {
	m, err := receive(socket)
	if err != nil {
		return o, err
	}
	o.Signal, o.Stop = syscall.Signal(m.Uint64()), syscall.Signal(m.Uint64())
	if deadline := int64(m.Uint64()); deadline != 0 {
		o.Deadline = time.Unix(0, deadline)
	}
	var starts bool
	if readFlags(m, &o.Shared, &o.Disown, &o.Leave, &starts); starts {
		o.Start = &Command{Path: string(m.Span()), Args: readStrings(m), Env: readStrings(m)}
		readFlags(m, &o.Start.Tied, &o.Start.Service)
	}
	return o, nil
}

func (r *Report) send(socket io.Writer) error {
	b := codec.AppendUint64s(nil, uint64(r.Started), uint64(r.Errno), uint64(r.Status))
	b = appendFlags(b, r.Ended, r.Leftovers, r.Empty, r.Overdue)
	return send(socket, codec.AppendSpan(b, r.Warning))
}

// ReadReport waits for the guard's next report. After an error the guard is gone.
func ReadReport(socket io.Reader) (r Report, err error) {
	m, err := receive(socket)
	if err != nil {
		return r, err
	}
	r.Started, r.Errno, r.Status = int(m.Uint64()), syscall.Errno(m.Uint64()), syscall.WaitStatus(m.Uint64())
	readFlags(m, &r.Ended, &r.Leftovers, &r.Empty, &r.Overdue)
	r.Warning = string(m.Span())
	return r, nil
}

func send(socket io.Writer, fields []byte) error {
	_, err := socket.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(fields))), fields...))
	return err
}

func receive(socket io.Reader) (*codec.Reader, error) {
	var length [4]byte
	if _, err := io.ReadFull(socket, length[:]); err != nil {
		return nil, err
	}
	fields := make([]byte, binary.BigEndian.Uint32(length[:]))
	_, err := io.ReadFull(socket, fields)
	return new(codec.NewReader(fields)), err
}

func appendFlags(b []byte, flags ...bool) []byte {
	var bits byte
	for i, set := range flags {
		if set {
			bits |= 1 << i
		}
	}
	return append(b, bits)
}

func readFlags(m *codec.Reader, flags ...*bool) {
	bits := m.Byte()
	for i, flag := range flags {
		*flag = bits&(1<<i) != 0
	}
}

func appendStrings(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = codec.AppendSpan(b, s)
	}
	return b
}

func readStrings(m *codec.Reader) []string {
	list := make([]string, m.Count(1))
	for i := range list {
		list[i] = string(m.Span())
	}
	return list
}
