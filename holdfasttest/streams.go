package holdfasttest

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"holdfast/internal/testkit/virtualtime"
)

// openStream keeps a stream of watches or keep-alives from stopping virtual time.
//
// gRPC repeats a stream that no member has begun to serve, and holds the stream's mutex until it has a connection.
// clientv3 uses these streams from two goroutines. So the second one would wait for that mutex, and the clock would
// stand still. Here such a stream fails if its connection ends. clientv3 then opens a new one, as after a later break.
func openStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	streamer grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if !desc.ClientStreams || !virtualtime.Active() {
		return streamer(ctx, desc, conn, method, options...)
	}
	open := func() (grpc.ClientStream, error) {
		stream, err := streamer(ctx, desc, conn, method, options...)
		if err == nil {
			stream.Context() // disables all retries, as grpc.ClientStream documents
		}
		return stream, err
	}
	first, err := open()
	if err != nil {
		return nil, err
	}
	return &virtualStream{open: open, lock: make(chan struct{}, 1), current: first}, nil
}

// virtualStream repeats a stream once if a member refuses it, as gRPC would. An isolated member relies on that: a
// client with a password and two endpoints would otherwise log in at the other member, and always return to this one.
type virtualStream struct {
	open func() (grpc.ClientStream, error)

	lock     chan struct{} // guards the fields below; unlike a mutex, it lets virtual time pass
	current  grpc.ClientStream
	sent     []func(grpc.ClientStream) error // what a second attempt must send again
	received bool                            // the first RecvMsg is over, so there will be no further attempt
}

// locked calls do under the lock.
func (s *virtualStream) locked(do func()) {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	do()
}

func (s *virtualStream) attempt() (current grpc.ClientStream) {
	s.locked(func() { current = s.current })
	return current
}

// send records a step for a second attempt, and takes it. It holds no lock while the step waits for flow control.
func (s *virtualStream) send(step func(grpc.ClientStream) error) error {
	var current grpc.ClientStream
	s.locked(func() {
		current = s.current
		if !s.received {
			s.sent = append(s.sent, step)
		}
	})
	return step(current)
}

func (s *virtualStream) RecvMsg(message any) error {
	err := s.attempt().RecvMsg(message)
	var repeated bool
	s.locked(func() {
		if !s.received && strings.Contains(status.Convert(err).Message(), "REFUSED_STREAM") {
			err = s.repeat()
			repeated = err == nil
		}
		s.received, s.sent = true, nil
	})
	if repeated {
		return s.attempt().RecvMsg(message)
	}
	return err
}

// repeat replaces the refused attempt. The caller holds the lock.
func (s *virtualStream) repeat() error {
	second, err := s.open()
	if err != nil {
		return err
	}
	for _, step := range s.sent {
		_ = step(second) // RecvMsg has the error
	}
	s.current = second
	return nil
}

func (s *virtualStream) SendMsg(message any) error {
	return s.send(func(to grpc.ClientStream) error { return to.SendMsg(message) })
}

func (s *virtualStream) CloseSend() error             { return s.send(grpc.ClientStream.CloseSend) }
func (s *virtualStream) Context() context.Context     { return s.attempt().Context() }
func (s *virtualStream) Header() (metadata.MD, error) { return s.attempt().Header() }
func (s *virtualStream) Trailer() metadata.MD         { return s.attempt().Trailer() }
