package grpctest

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
)

// attack is the behaviour of a hostile client. Meanwhile the server must serve another client in
// time. Afterwards, with the connection still open, it must not hold more than heldBytes because of
// the attack.
type attack struct {
	name     string
	settings Settings
	do       func(c *client, s *running)
}

const (
	heldBytes   = 32 << 20
	longestWait = 2 * time.Second // limit for one call of the other client, on the same processors
)

// flooded returns the number of frames in a flood. It is 10,000 unless RPC_FLOOD is set.
func flooded() int {
	if n, err := strconv.Atoi(os.Getenv("RPC_FLOOD")); err == nil && n > 0 {
		return n
	}
	return 10_000
}

var attacks = slices.Concat(floods, games)

// attacks runs each hostile client against a new server. Meanwhile another client must be served in time, and
// afterwards the server must not hold much more memory. The cases run one after another, because they measure the
// memory of the process.
func (s Subject) attacks(t *testing.T) {
	if s.Reference && os.Getenv("RPC_FLOOD") == "" {
		t.Skip("by design: the reference is attacked only if RPC_FLOOD is set")
	}
	for _, a := range attacks {
		t.Run(a.name, func(t *testing.T) {
			s.check(t, a.name, func() {
				server := s.start(t, a.settings)
				other, stop := server.neighbour()
				defer stop()
				before := heap()
				c := server.connect()
				defer c.close()
				a.do(c, server)
				if grown := settled(heap) - before; grown > heldBytes {
					failf("the server holds %d MiB", grown>>20)
				}
				stop()
				if report := <-other; report.err != nil || report.longest > longestWait {
					failf("the other client was served after up to %v, %v", report.longest, report.err)
				}
			})
		})
	}
}

// heap returns the memory in use, without garbage and the contents of pools.
func heap() int64 {
	for range 2 {
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// settled returns the result of measure once it has not grown by more than 1 MiB for three readings, because the server
// may still handle the last frames.
func settled(measure func() int64) int64 {
	for most, same := measure(), 0; ; time.Sleep(10 * time.Millisecond) {
		now := measure()
		if same++; now > most+1<<20 {
			most, same = now, 0
		}
		if same == 3 {
			return now
		}
	}
}

// report says how well a client was served.
type report struct {
	longest time.Duration
	err     error
}

// neighbour starts an ordinary client that makes a small call about every millisecond until stop is
// called.
func (s *running) neighbour() (served <-chan report, stop func()) {
	conn, err := grpc.NewClient(s.address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(err)
	tc := testgrpc.NewTestServiceClient(conn)
	_, err = tc.EmptyCall(context.Background(), &testgrpc.Empty{})
	must(err)
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan report, 1)
	go func() {
		defer conn.Close()
		var r report
		for ; ctx.Err() == nil && r.err == nil; time.Sleep(time.Millisecond) {
			began := time.Now()
			_, r.err = tc.EmptyCall(context.Background(), &testgrpc.Empty{})
			r.longest = max(r.longest, time.Since(began))
		}
		result <- r
	}()
	return result, cancel
}

// flood writes the frames that next returns for 0, 1 and so on, and reads nothing. It stops early
// when the connection has ended or the server does not read.
func (c *client) flood(n int, next func(i int) []byte) {
	var b []byte
	for i := range n {
		b = append(b, next(i)...)
		if len(b) > 64<<10 || i == n-1 {
			_ = c.conn.SetWriteDeadline(time.Now().Add(500 * time.Millisecond))
			if _, err := c.conn.Write(b); err != nil {
				return
			}
			b = b[:0]
		}
	}
}

// frameOf returns an encoded frame.
func frameOf(kind http2.FrameType, flags http2.Flags, stream uint32, payload []byte) []byte {
	b := append(uint32s(uint32(len(payload))<<8|uint32(kind)), byte(flags))
	return slices.Concat(b, uint32s(stream), payload)
}

// floodOf returns an attack that repeats a frame. prepare runs before.
func floodOf(name string, prepare func(c *client), frame []byte) attack {
	return attack{"flood: " + name, Settings{}, func(c *client, _ *running) {
		if prepare != nil {
			prepare(c)
		}
		c.flood(flooded(), func(int) []byte { return frame })
	}}
}

var floods = []attack{
	floodOf("PING", nil, frameOf(http2.FramePing, 0, 0, make([]byte, 8))),
	floodOf("answers to PING", nil, frameOf(http2.FramePing, http2.FlagPingAck, 0, make([]byte, 8))),
	floodOf("SETTINGS", nil, frameOf(http2.FrameSettings, 0, 0, setting(http2.SettingInitialWindowSize, 100))),
	floodOf("large SETTINGS", nil, frameOf(http2.FrameSettings, 0, 0, bytes.Repeat(setting(http2.SettingHeaderTableSize, 0), 100))),
	floodOf("PRIORITY", nil, frameOf(http2.FramePriority, 0, 99, make([]byte, 5))),
	floodOf("WINDOW_UPDATE", nil, frameOf(http2.FrameWindowUpdate, 0, 0, uint32s(1))),
	floodOf("unknown frames", nil, frameOf(0x4f, 0, 0, nil)),
	floodOf("RST_STREAM of a closed stream", func(c *client) { done(c) }, frameOf(http2.FrameRSTStream, 0, 1, uint32s(8))),
	floodOf("empty DATA", func(c *client) { c.open(duplexCall) }, frameOf(http2.FrameData, 0, 1, nil)),
	floodOf("empty DATA that nobody reads", func(c *client) { c.open(waitCall) }, frameOf(http2.FrameData, 0, 1, nil)),
	floodOf("small messages that nobody reads", func(c *client) { c.open(waitCall) }, frameOf(http2.FrameData, 0, 1, make([]byte, 5))),
	floodOf("padding", func(c *client) { c.open(duplexCall) }, frameOf(http2.FrameData, http2.FlagDataPadded, 1, []byte{2, 0, 0})),
	floodOf("empty CONTINUATION", func(c *client) {
		c.frame(http2.FrameHeaders, 0, 1, c.encode(request(emptyCall)...))
	}, frameOf(http2.FrameContinuation, 0, 1, nil)),
	floodOf("CONTINUATION", func(c *client) {
		c.frame(http2.FrameHeaders, 0, 1, c.encode(request(emptyCall)...))
	}, frameOf(http2.FrameContinuation, 0, 1, bytes.Repeat([]byte("\x00\x01a\x01b"), 1000))),
	floodOf("streams with an error", nil, frameOf(http2.FrameHeaders, http2.FlagHeadersEndHeaders, 1, []byte{0x82})),

	{"flood: rapid reset", Settings{MaxStreams: maxStreams}, func(c *client, s *running) {
		defer s.service.letGo()
		c.encoder.SetMaxDynamicTableSize(0)
		fields := c.encode(request(waitCall, "x-stubborn", "1")...)
		c.flood(flooded(), func(i int) []byte {
			id := uint32(2*i + 1)
			return append(frameOf(http2.FrameHeaders, http2.FlagHeadersEndHeaders, id, fields), frameOf(http2.FrameRSTStream, 0, id, uint32s(8))...)
		})
		if most := s.service.most.Load(); most > maxStreams {
			failf("%d handlers ran at a time for a client that may have %d streams", most, maxStreams)
		}
	}},
	{"flood: rapid reset by the server's own errors", Settings{MaxStreams: maxStreams}, func(c *client, s *running) {
		defer s.service.letGo()
		c.encoder.SetMaxDynamicTableSize(0)
		fields := c.encode(request(waitCall, "x-stubborn", "1")...)
		c.flood(flooded(), func(i int) []byte {
			id := uint32(2*i + 1)
			return append(frameOf(http2.FrameHeaders, http2.FlagHeadersEndHeaders, id, fields), frameOf(http2.FrameWindowUpdate, 0, id, uint32s(0))...)
		})
		if most := s.service.most.Load(); most > maxStreams {
			failf("%d handlers ran at a time for a client that may have %d streams", most, maxStreams)
		}
	}},
	{"flood: refusals that nobody reads", Settings{MaxStreams: maxStreams}, func(c *client, _ *running) {
		path := "/" + strings.Repeat("long", 900) + "/Method"
		c.finish(c.begin(http2.FlagHeadersEndStream, request(path)...)) // afterwards one byte stands for the path
		fields := c.encode(request(path)...)
		c.flood(flooded(), func(i int) []byte {
			return frameOf(http2.FrameHeaders, http2.FlagHeadersEndHeaders|http2.FlagHeadersEndStream, uint32(2*i+3), fields)
		})
	}},
	{"flood: data behind the end of calls", Settings{}, func(c *client, _ *running) {
		refused := message(&testgrpc.StreamingOutputCallRequest{ResponseStatus: &testgrpc.EchoStatus{Code: 9}})
		piece := append(binary.BigEndian.AppendUint32([]byte{0}, 60_000), make([]byte, 16_000)...)
		for range flooded() / 10 {
			id := c.open(duplexCall)
			c.data(id, false, refused)
			c.finish(id)
			c.data(id, false, piece)
		}
		c.upload(c.open(unaryCall), message(sized(3<<20)))
		c.succeeds(c.newest)
	}},
	{"flood: calls whose answers nobody reads", Settings{MaxStreams: maxStreams}, func(c *client, _ *running) {
		c.frame(http2.FrameWindowUpdate, 0, 0, uint32s(1<<31-1-65535))
		c.encoder.SetMaxDynamicTableSize(0)
		fields, question := c.encode(request(unaryCall)...), message(&testgrpc.SimpleRequest{ResponseSize: 30_000})
		c.flood(flooded(), func(i int) []byte {
			id := uint32(2*i + 1)
			return append(frameOf(http2.FrameHeaders, http2.FlagHeadersEndHeaders, id, fields), frameOf(http2.FrameData, http2.FlagDataEndStream, id, question)...)
		})
	}},
}

var games = []attack{
	{"headers that are small until they are decoded", Settings{MaxHeaderListBytes: maxHeaders}, func(c *client, _ *running) {
		// One large field enters the table, and each of many bytes refers to it.
		for range 50 {
			block := c.encode(request(emptyCall, "x-bomb", strings.Repeat("b", 3900))...)
			again := c.encode("x-bomb", strings.Repeat("b", 3900))
			c.frame(http2.FrameHeaders, http2.FlagHeadersEndHeaders|http2.FlagHeadersEndStream, c.newest+1, append(block, bytes.Repeat(again, 10_000)...))
			c.newest += 2
		}
	}},
	{"streams that are never read", Settings{MaxStreams: maxStreams}, func(c *client, s *running) {
		c.frame(http2.FrameSettings, 0, 0, setting(http2.SettingInitialWindowSize, 1<<31-1))
		c.frame(http2.FrameWindowUpdate, 0, 0, uint32s(1<<31-1-65535))
		var much []*testgrpc.ResponseParameters
		for range 1000 {
			much = append(much, &testgrpc.ResponseParameters{Size: 30_000})
		}
		for range maxStreams {
			c.ask(outputCall, &testgrpc.StreamingOutputCallRequest{ResponseParameters: much})
		}
		c.until("first data", func() bool { return len(c.answer(1).data) > 0 })
	}},
	{"large answers without a window, given up again and again", Settings{MaxStreams: maxStreams}, func(c *client, _ *running) {
		c.frame(http2.FrameSettings, 0, 0, setting(http2.SettingInitialWindowSize, 0))
		for range flooded() / 100 {
			id := answerOf(c, 1<<20)
			c.until("headers", func() bool { return len(c.answer(id).blocks) > 0 })
			c.frame(http2.FrameRSTStream, 0, id, uint32s(8))
		}
	}},
	{"windows that open and close", Settings{MaxStreams: 1000}, func(c *client, _ *running) {
		for range 1000 {
			c.open(duplexCall)
		}
		c.settle()
		c.flood(flooded(), func(i int) []byte {
			return frameOf(http2.FrameSettings, 0, 0, setting(http2.SettingInitialWindowSize, uint32(i%2)<<30))
		})
	}},
	{"a window of one byte", Settings{}, func(c *client, _ *running) {
		c.frame(http2.FrameSettings, 0, 0, setting(http2.SettingInitialWindowSize, 0))
		id := answerOf(c, 1<<20)
		for i := range flooded() / 10 {
			c.frame(http2.FrameWindowUpdate, 0, id, uint32s(1))
			c.until("a byte", func() bool { return len(c.answer(id).data) > i })
		}
	}},
	{"large messages that are announced and never come", Settings{MaxStreams: 1000}, func(c *client, _ *running) {
		for range 1000 {
			c.data(c.open(duplexCall), false, append(binary.BigEndian.AppendUint32([]byte{0}, 4<<20), 1))
		}
		c.settle()
	}},
	{"clients that say one byte", Settings{}, func(_ *client, s *running) {
		for range 100 {
			c := s.reach()
			defer c.close()
			c.write([]byte("P"))
		}
		for range 100 {
			c := s.connect()
			defer c.close()
			c.write([]byte{0})
		}
	}},
}
