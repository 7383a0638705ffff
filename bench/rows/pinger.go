package rows

import (
	"errors"
	"io"
	"net"
	"time"

	"holdfast/bench/load"
	"holdfast/internal/testkit/hardware"
	"holdfast/internal/testkit/launch"
)

// A pinger measures round trips through a relay.
type pinger struct {
	relay *launch.Relay
	conn  net.Conn
	took  []time.Duration
}

func newPinger(roundTrip time.Duration) (_ *pinger, err error) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer server.Close()
	relay, err := launch.StartRelay(server.Addr().String(), hardware.Latency{Min: roundTrip})
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			relay.Close()
		}
	}()
	conn, err := net.Dial("tcp", relay.Address)
	if err != nil {
		return nil, err
	}
	far, err := server.Accept()
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	go func() {
		defer far.Close()
		_, _ = io.Copy(struct{ io.Writer }{far}, struct{ io.Reader }{far}) // hides the methods that would splice
	}()
	return &pinger{conn: conn, relay: relay}, nil
}

func (e *pinger) ping() error {
	began := time.Now()
	if _, err := e.conn.Write(load.Noise[:load.ValueBytes]); err != nil {
		return err
	}
	_, err := io.ReadFull(e.conn, make([]byte, load.ValueBytes))
	e.took = append(e.took, time.Since(began))
	return err
}

func (e *pinger) close() {
	e.conn.Close()
	e.relay.Close()
}
