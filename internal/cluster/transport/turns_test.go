package transport

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/lib/codec"
	"holdfast/internal/lib/ident"
)

// slowSink is a sink with a slow first write, which only one connection at a time may use, like the
// node's.
type slowSink struct {
	sink
	turn           chan struct{} // held by the connection that uses the sink
	began, release chan struct{}
}

func (s *slowSink) Next() uint64 {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	return s.sink.Next()
}

func (s *slowSink) Write(n uint64, chunk []byte) error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if n == 0 {
		close(s.began)
		<-s.release
	}
	return s.sink.Write(n, chunk)
}

// A transfer continues if its sender reconnects twice while a chunk is being stored. It is not
// dropped when its first connection ends.
func TestSnapshotComesBackTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowSink{turn: make(chan struct{}, 1), began: make(chan struct{}), release: make(chan struct{})}
		m := &member{id: 2, onSnapshot: func(ident.MemberID, *raftpb.Message, uint64) (Sink, error) { return s, nil }}
		limits := quick
		limits.SnapshotResumeTimeout = time.Second
		m.Transport = New(Config{Identity: ident.Identity{Cluster: testCluster, Member: 2}, Limits: limits, Registerer: prometheus.NewRegistry()})
		defer m.Close()
		m.SetHandler(m)
		m.SetPeers([]Peer{{ID: 1, URLs: []string{"http://127.0.0.1:1"}}}, nil)
		call := func() net.Conn {
			here, there := net.Pipe()
			go m.answerHello(there, hello{min: protocolMin, max: protocolMax, class: ClassSnapshot, cluster: testCluster, from: 1, to: 2})
			if _, err := readSealed(here); err != nil {
				t.Fatal(err)
			}
			return here
		}
		hangUpIn := func(conn net.Conn, d time.Duration) {
			time.AfterFunc(d, func() { _ = conn.Close() })
			_, _ = io.Copy(io.Discard, conn)
		}
		src := newSource(2, 3, 2, 10)
		announced, err := offer{3, 0, src.Message()}.encode()
		if err != nil {
			t.Fatal(err)
		}
		sums := []uint32{codec.Checksum(src.chunks[0]), codec.Checksum(src.chunks[1])}
		first := call()
		go func() { _, _ = first.Write(appendChunk(announced, 0, sums[0], src.chunks[0])) }()
		go func() { <-s.began; _ = first.Close() }()
		_, _ = io.Copy(io.Discard, first)
		hangUpIn(call(), limits.ProbeInterval*3/2)
		synctest.Wait() // the closed connection was noticed

		third := call()
		defer third.Close()
		go func() { _, _ = third.Write(announced) }()
		time.AfterFunc(3*limits.ProbeInterval, func() { close(s.release) })
		time.AfterFunc(2*limits.SnapshotResumeTimeout, func() { // the next chunk arrives late
			whole := totalOf([]sentChunk{{sums[0], 10}, {sums[1], 10}})
			_, _ = third.Write(append(appendChunk(nil, 1, sums[1], src.chunks[1]), numbersFrame(frameEnd, 2, whole.bytes, uint64(whole.sum))...))
		})
		r := newFrameReader(third, maxControlBytes, 5*time.Second, nil)
		for {
			frameKind, body, err := r.next(false)
			if err != nil || frameKind == frameFail {
				t.Fatalf("it did not arrive: %s %v", body, err)
			}
			if frameKind == frameDone {
				break
			}
		}
		s.check(t, src)
	})
}
